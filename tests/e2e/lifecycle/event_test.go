//go:build extended

package lifecycle_test

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// event is a producer's message. It can arrive any number of times, from the broker or through Accept.
type event struct {
	id, topic, tenant, order string
	body                     body
	binary                   bool // broker deliveries have a binary header, which Accept does not allow
	publishes                bool // the handler publishes its receipt instead of returning it
}

// body is a decoded payload of the form "text/idempotency key". The empty body stands for a nil payload.
type body string

func drawEvent(t *rapid.T, c config, id string) event {
	// The outbox refuses binary headers, so a handler cannot return such a message.
	e := event{id: id, topic: pick(t, c.Topics...), binary: oneIn(t, 6) && !c.Output}
	e.publishes = c.Receipts && oneIn(t, 4)

	if !oneIn(t, 8) {
		e.body = body(marker(id) + "/" + drawKey(t, c))
	}
	if c.Tenants {
		e.tenant = pick(t, "t1", "t2")
	}

	switch {
	case c.OrderingKeys && c.Chain:
		e.order = chainOrderingKey
	case c.OrderingKeys:
		e.order = pick(t, "o1", "o1", "o1", "o2", "")
	}

	if c.Ordered && e.order == "" {
		e.order = implicitKey(e.topic)
	}

	return e
}

// implicitKey is the ordering key that the router gives to the keyless messages of an ordered broker.
func implicitKey(topic string) string { return rowformat.ImplicitOrderingKey("topic " + topic) }

func drawKey(t *rapid.T, c config) string {
	if !c.IdempotencyKeys {
		return ""
	}
	return pick(t, "k1", "k1", "k2", "")
}

func (b body) key() string {
	_, key, _ := strings.Cut(string(b), "/")
	return key
}

func (b body) payload(encoded bool) []byte {
	switch {
	case b == "":
		return nil
	case encoded:
		return fmt.Appendf(nil, "%x", string(b))
	}
	return []byte(b)
}

// decode reverses the encoding of body.payload. Decoding twice destroys the payload.
func decode(msg *message.Message) {
	if len(msg.Payload) == 0 {
		return
	}
	var plain []byte
	if _, err := fmt.Fscanf(bytes.NewReader(msg.Payload), "%x", &plain); err != nil {
		plain = []byte("undecodable")
	}
	msg.Payload = plain
}

func (e event) forAccept(encoded bool) *message.Message {
	msg := message.NewMessage(e.id, e.body.payload(encoded))
	msg.Metadata = message.Metadata{"id": e.id, "tenant": e.tenant, "order": e.order, "note": marker(e.id)}
	if e.publishes {
		msg.Metadata.Set("receipt", "publish")
	}
	return msg
}

func (e event) forBroker(c config) *message.Message {
	msg := e.forAccept(c.Decorator)
	if c.MessageID {
		msg.UUID = "uuid-" + e.id
	}
	if e.binary {
		msg.Metadata.Set("binary", "\x00\x01\xff")
	}
	return msg
}

func idOf(msg *message.Message) string { return msg.Metadata.Get("id") }
