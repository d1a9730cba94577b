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

// encodeOriginal encodes an AMQP delivery, without its payload, as a string. [Subscriber.unmarshalAgain] uses the
// string to unmarshal the message again when it is replayed.
func encodeOriginal(d amqp.Delivery) string {
	// The Acknowledger is the live AMQP channel, and the row stores the payload separately.
	d.Acknowledger = nil
	d.Body = nil
	d.Headers, _ = replaceNested(d.Headers, nil, void{}).(amqp.Table)

	var written strings.Builder
	text := base64.NewEncoder(base64.StdEncoding, &written)
	packed := gzip.NewWriter(text) // compressed, because the size of metadata is limited

	// Encoding fails if a header's type is not registered with gob. A replay then reports the empty
	// result as an error.
	if err := gob.NewEncoder(packed).Encode(d); err != nil {
		return ""
	}
	if err := packed.Close(); err != nil {
		return ""
	}
	if err := text.Close(); err != nil {
		return ""
	}

	return written.String()
}

// replaceNested returns a copy of its first argument, a header value, in which every occurrence of the second
// argument is replaced with the third, at any depth of tables and arrays. Encoding replaces nil with void{}, and
// decoding does the reverse. No other value can be replaced.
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

// unmarshalAgain rebuilds a delivery that could not be unmarshaled, and passes it to the configured
// marshaler again.
//
// The router has stored such a message as dead, under a generated ID that starts with "invalid-".
func (s *Subscriber) unmarshalAgain(payload []byte, original string) (*message.Message, error) {
	d, err := decodeOriginal(original)
	if err != nil {
		return nil, fmt.Errorf("the stored AMQP headers are missing or truncated: %w", err)
	}

	d.Body = payload
	return s.cfg.Marshaler.Unmarshal(d)
}

// decodeOriginal returns the stored delivery, without its payload.
func decodeOriginal(encoded string) (amqp.Delivery, error) {
	packed, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(encoded)))
	if err != nil {
		return amqp.Delivery{}, err
	}

	var d amqp.Delivery
	if err := gob.NewDecoder(packed).Decode(&d); err != nil {
		return amqp.Delivery{}, err
	}

	d.Headers, _ = replaceNested(d.Headers, void{}, nil).(amqp.Table)
	return d, nil
}
