package kafka

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/modapi"
)

// decode returns the record to schedule for fetched.
func (q *subscription) decode(fetched *kgo.Record) *record {
	r := new(record)

	// The common case builds no Watermill message yet, because no function needs one: the record has
	// an ID, its format is the default, and its key is the ordering key.
	id := idHeader(fetched)
	isCommonCase := len(id) > 0 && q.cfg.Unmarshaler == (DefaultMarshaler{}) && q.rules.KeyOf == nil
	if isCommonCase {
		r.decodeDefault(fetched, id)
	} else {
		q.decodeMessage(r, fetched)
	}

	r.size = len(r.Key) + len(r.uuid) + max(len(r.payload), len(fetched.Value))
	for _, e := range r.metadata {
		r.size += len(e.key) + len(e.value)
	}

	return r
}

// decodeDefault has the result of [DefaultMarshaler.Unmarshal], but copies the record with fewer allocations.
func (r *record) decodeDefault(fetched *kgo.Record, id []byte) {
	r.Partition = fetched.Partition
	r.Offset = fetched.Offset
	r.Timestamp = fetched.Timestamp
	r.Key, r.payload = cloneBoth(fetched.Key, fetched.Value)

	// The two strings share one allocation.
	text := string(fetched.Key) + string(id)
	r.orderingKey = text[:len(fetched.Key)]
	r.uuid = text[len(fetched.Key):]

	r.metadata = make([]metadataEntry, 0, len(fetched.Headers)-1)
	for _, h := range fetched.Headers {
		if h.Key != UUIDHeaderKey {
			r.metadata = append(r.metadata, cloneEntry(h))
		}
	}
}

func (r *record) setMessage(msg *message.Message) {
	r.uuid = msg.UUID
	r.payload = msg.Payload
	r.metadata = make([]metadataEntry, 0, len(msg.Metadata))
	for key, value := range msg.Metadata {
		r.metadata = append(r.metadata, metadataEntry{key: key, value: value})
	}
}

func (q *subscription) decodeMessage(r *record, fetched *kgo.Record) {
	r.Record = describeRecord(fetched)
	r.orderingKey = string(fetched.Key)

	msg, err := q.unmarshal(fetched)
	if err != nil {
		r.unreadable = &modapi.Unreadable{Err: err, Original: encodeOriginal(fetched), Position: recordID(fetched)}
		msg, _ = DefaultMarshaler{}.Unmarshal(cloneRecord(fetched))
		msg.UUID = cmp.Or(msg.UUID, r.unreadable.Position)
	}

	if q.rules.KeyOf != nil {
		msg.SetContext(modapi.WithRecord(q.ctx, r.Record))
		r.orderingKey = q.rules.KeyOf(msg)
		r.hasRouterKey = err == nil
	}

	r.setMessage(msg)
}

// retryDecoding runs the unmarshaler again for an unreadable record.
func (q *subscription) retryDecoding(r *record) {
	msg, err := q.decodeAgain(r.payload, r.unreadable.Original)
	if err != nil {
		return // the record keeps its first error
	}

	r.setMessage(msg)
	r.unreadable = nil
}

// unmarshal calls the unmarshaler with a copy of r, and gives the message an ID if it has none.
func (q *subscription) unmarshal(r *kgo.Record) (msg *message.Message, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the Unmarshaler panicked: %v", p)
			msg = nil
		}
	}()

	msg, err = q.cfg.Unmarshaler.Unmarshal(cloneRecord(r))
	if err != nil {
		return nil, err
	}
	if msg == nil {
		return nil, errors.New("the Unmarshaler returned neither a message nor an error")
	}

	if msg.UUID == "" {
		q.setID(msg, r)
	}

	return msg, nil
}

// setID gives msg the ID of its record, unless that would displace the fallback that the application's
// MessageID has for an empty UUID. The fallback has identified the message under watermill-kafka.
func (q *subscription) setID(msg *message.Message, r *kgo.Record) {
	needed := true
	replaced := false
	msg.UUID = recordID(r)

	if q.rules.MessageID != nil {
		msg.SetContext(modapi.WithRecord(q.ctx, describeRecord(r)))
		needed, replaced = modapi.UUIDUse(q.rules.MessageID, msg)
	}

	if replaced {
		msg.UUID = ""
		return
	}

	q.logDerivedOnce.Do(func() { logIDDerived.Log(q.logger, q.logFields()) })

	// A middleware that fills in an empty UUID needs that UUID, but a middleware that adds a prefix would lose
	// messages with it. Telling them apart takes a second run, which is unsafe if they have side effects.
	// Strict does not reject the record, because a reset of the offsets looks like a switch.
	if needed && q.switchedClients.Load() {
		alreadyReported := q.switchReported.Swap(true)
		if !alreadyReported {
			logIDsChanged.Log(modapi.LoggerOrDefault(q.logger), errSwitched, q.logFields())
		}
	}
}

var errSwitched = errors.New("the group has used another client before, or its offsets were reset")

func describeRecord(r *kgo.Record) modapi.Record {
	return modapi.Record{Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key)}
}

// cloneRecord returns a deep copy. A fetched record refers to its whole fetch response, which a
// waiting message must not keep in memory.
func cloneRecord(r *kgo.Record) *kgo.Record {
	clone := *r
	clone.Key = bytes.Clone(r.Key)
	clone.Value = bytes.Clone(r.Value)
	clone.Headers = make([]kgo.RecordHeader, len(r.Headers))
	for i, h := range r.Headers {
		clone.Headers[i] = kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
	}
	return &clone
}

// cloneBoth is like [bytes.Clone] for two slices, with one allocation.
func cloneBoth(a, b []byte) (_, _ []byte) {
	if len(a) == 0 || len(b) == 0 { // nil differs from empty
		return bytes.Clone(a), bytes.Clone(b)
	}
	both := slices.Concat(a, b)
	return both[:len(a):len(a)], both[len(a):]
}

// recordID returns the ID of a record that has none. The digest distinguishes records that have the
// same offset because their topic was recreated or truncated. Inbox rows contain it, so it must not change.
func recordID(r *kgo.Record) string {
	digest := sha256.New()
	digest.Write(fmt.Appendf(nil, "%s %d %x ", r.Topic, r.Timestamp.UnixMilli(), r.Key))
	digest.Write(r.Value)
	return modapi.DerivedUUID(r.Topic, r.Partition, r.Offset, [8]byte(digest.Sum(nil)))
}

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

// decodeAgain decodes an unreadable record from its value and the result of encodeOriginal.
func (q *subscription) decodeAgain(payload []byte, encoded string) (*message.Message, error) {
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
