package outboxstore

// bytes returns the size of the row's payload and metadata. If the store recorded no size, it
// measures the message.
func (c *Claimed) bytes() int64 {
	msg := c.Envelope.Message
	if c.storedBytes > 0 || msg == nil {
		return c.storedBytes
	}
	size := len(msg.Payload)
	for key, value := range msg.Metadata {
		size += len(key) + len(value)
	}
	return int64(size)
}

func totalBytes(rows []Claimed) (total int64) {
	for i := range rows {
		total += rows[i].bytes()
	}
	return total
}

// filledBy reports whether rows reach a limit of the request, in which case more rows may be due.
func (r *ClaimRequest) filledBy(rows []Claimed) bool {
	return len(rows) >= r.Limit || totalBytes(rows) >= r.MaxBytes
}
