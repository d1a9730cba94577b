package outboxstore

import "fmt"

// Outcome indicates whether an appended envelope was inserted or was a duplicate.
type Outcome int

const (
	// Enqueued means that a new row was inserted. It becomes visible to other transactions on
	// commit.
	Enqueued Outcome = iota + 1
	// AlreadyEnqueued means that the message is a duplicate of a message in the outbox, which may
	// or may not have been published yet.
	AlreadyEnqueued
)

// String returns "enqueued" or "already enqueued".
func (o Outcome) String() string {
	switch o {
	case Enqueued:
		return "enqueued"
	case AlreadyEnqueued:
		return "already enqueued"
	}
	return fmt.Sprintf("Outcome(%d)", int(o))
}

// Result is the result of appending one envelope.
type Result struct {
	Outcome Outcome
	// Envelope is the caller's envelope, with the same Message pointer, if a new row was inserted.
	// For a duplicate, it is the envelope that was stored earlier.
	Envelope Envelope
	// Seq is the row's sequence number. Rows with the same ordering key are published in Seq order.
	Seq int64
	// Conflict is true if the envelope is a duplicate and its payload differs from the stored
	// payload. It is also true if the stored message was canceled, because neither message is then
	// published. An erased payload is not compared.
	Conflict bool

	mark mark
}

// applyMark adjusts the result for a duplicate of a canceled or erased message.
func (r *Result) applyMark(m mark) {
	r.mark, r.Conflict = m, m.canceled || r.Conflict && !m.erased
}
