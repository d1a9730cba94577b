package kafka

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"
)

// If the Unmarshaler cannot decode a record, the router stores the message as dead. This file encodes
// the record for that row, so that a replay can run the Unmarshaler again.

// originalRecord is an undecodable record without its value. Dead messages contain it, so its format must
// not change.
type originalRecord struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Offset    int64       `json:"offset"`
	Timestamp int64       `json:"timestamp_ms"`
	Key       []byte      `json:"key"`
	Headers   [][2][]byte `json:"headers"`
}

// encodeOriginal returns the record as JSON for decodeFromOriginal. It omits the value, which is stored as the
// message's payload. Header names are encoded as bytes, because JSON strings cannot hold invalid UTF-8.
func encodeOriginal(r *kgo.Record) string {
	o := originalRecord{
		Topic:     r.Topic,
		Partition: r.Partition,
		Offset:    r.Offset,
		Timestamp: r.Timestamp.UnixMilli(),
		Key:       r.Key,
	}
	for _, h := range r.Headers {
		o.Headers = append(o.Headers, [2][]byte{[]byte(h.Key), h.Value})
	}
	encoded, _ := json.Marshal(o) // these types cannot fail
	return string(encoded)
}

// decodeFromOriginal rebuilds an undecodable record from its value and the result of encodeOriginal, and passes it to
// the Unmarshaler again.
func (q *subscription) decodeFromOriginal(payload []byte, encoded string) (*message.Message, error) {
	var o originalRecord
	if err := json.Unmarshal([]byte(encoded), &o); err != nil {
		return nil, fmt.Errorf("the message does not come from a Kafka record: %w", err)
	}

	r := &kgo.Record{
		Topic:     o.Topic,
		Partition: o.Partition,
		Offset:    o.Offset,
		Timestamp: time.UnixMilli(o.Timestamp),
		Key:       o.Key,
		Value:     payload,
	}
	for _, h := range o.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(h[0]), Value: h[1]})
	}

	return q.unmarshal(r)
}
