package rabbitmq

import (
	"compress/gzip"
	"encoding/base64"
	"encoding/gob"
	"fmt"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
)

// If a custom marshaler cannot decode a delivery, the router stores the message as dead. This file
// encodes the AMQP headers and properties for that row, so that a replay can run the marshaler again.

// void represents a nil header value, which package gob cannot encode. Stored messages contain the
// type's name, so it must not change.
type void struct{}

// Headers are interface values, and gob encodes those only if their types are registered. It already knows the
// basic types.
func init() {
	for _, value := range []any{void{}, amqp.Table{}, []any{}, amqp.Decimal{}, time.Time{}} {
		gob.Register(value)
	}
}

// encodeOriginal encodes an AMQP delivery, without its payload, as a string. [Subscriber.unmarshalFromOriginal] uses
// the string to unmarshal the message again when it is replayed. The result is "" if the encoding fails.
func encodeOriginal(d amqp.Delivery) string {
	// The Acknowledger is the live AMQP channel, and the row stores the payload separately.
	d.Acknowledger = nil
	d.Body = nil

	// replaceNested returns a table for a table, so the assertion holds. It copies the table, so the caller's headers
	// are unchanged.
	d.Headers, _ = replaceNested(d.Headers, nil, void{}).(amqp.Table)

	var written strings.Builder
	text := base64.NewEncoder(base64.StdEncoding, &written)
	compressor := gzip.NewWriter(text) // compressed, because the size of metadata is limited

	// Encoding fails if a header's type is not registered with gob. A replay then reports the empty
	// result as an error.
	if err := gob.NewEncoder(compressor).Encode(d); err != nil {
		return ""
	}

	// Each writer buffers its last bytes until Close, so gzip must be closed before the base64 encoder that it writes
	// to.
	if err := compressor.Close(); err != nil {
		return ""
	}
	if err := text.Close(); err != nil {
		return ""
	}

	return written.String()
}

// replaceNested returns a copy of the header value in, with every occurrence of from replaced by to, at any depth of
// tables and arrays. from must be nil or void{}: encoding replaces nil with void{}, and decoding does the reverse.
func replaceNested(in, from, to any) any {
	switch value := in.(type) {
	case amqp.Table:
		table := make(amqp.Table, len(value))
		for key, v := range value {
			table[key] = replaceNested(v, from, to)
		}
		return table
	case []any:
		list := make([]any, len(value))
		for i, v := range value {
			list[i] = replaceNested(v, from, to)
		}
		return list
	case nil, void:
		if value == from {
			return to
		}
	}

	return in
}

// unmarshalFromOriginal rebuilds a delivery that could not be unmarshaled, and passes it to the configured marshaler
// again. original is the result of encodeOriginal. The router calls the function when such a message is replayed, by
// which time the marshaler may have been fixed.
func (s *Subscriber) unmarshalFromOriginal(payload []byte, original string) (*message.Message, error) {
	d, err := decodeOriginal(original)
	if err != nil {
		return nil, fmt.Errorf("the stored AMQP headers are missing or truncated: %w", err)
	}

	d.Body = payload
	return s.cfg.Marshaler.Unmarshal(d)
}

// decodeOriginal returns the stored delivery, without its payload.
func decodeOriginal(encoded string) (amqp.Delivery, error) {
	decompressed, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(encoded)))
	if err != nil {
		return amqp.Delivery{}, err
	}

	var d amqp.Delivery
	if err := gob.NewDecoder(decompressed).Decode(&d); err != nil {
		return amqp.Delivery{}, err
	}

	d.Headers, _ = replaceNested(d.Headers, void{}, nil).(amqp.Table)
	return d, nil
}
