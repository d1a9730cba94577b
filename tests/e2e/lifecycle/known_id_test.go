//go:build extended

package lifecycle_test

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	"pgregory.net/rapid"
)

// This file restates "Reused message IDs" in docs/behavior/identity.md for the models. It must not use the library's
// own comparison, which the models check.

// sentMessage has every part of a message that decides between a duplicate and a conflict.
type sentMessage struct {
	id          string
	payload     string
	name        string // the metadata entry "name"
	tenant, key string
}

func (s sentMessage) String() string {
	return fmt.Sprintf("<ID %s, payload %s, name %q, tenant %q, key %q>", s.id, s.payload, s.name, s.tenant, s.key)
}

// hasKeyOf reports whether the messages have one idempotency key. A key must not be empty, but its tenant may be.
func (s sentMessage) hasKeyOf(other sentMessage) bool {
	return s.key != "" && s.key == other.key && s.tenant == other.tenant
}

// duplicates reports whether the messages are one. Otherwise they conflict if they have the same ID.
func (s sentMessage) duplicates(other sentMessage) bool {
	if s.hasKeyOf(other) {
		return true
	}

	sameContent := s.payload == other.payload && s.name == other.name
	return s.id == other.id && sameContent && !bothSetAndDiffer(s.key, other.key) && !bothSetAndDiffer(s.tenant, other.tenant)
}

func bothSetAndDiffer(a, b string) bool { return a != "" && b != "" && a != b }

// drawSent draws a message with the given ID.
func drawSent(t *rapid.T, id string) sentMessage {
	return sentMessage{id: id, payload: "a", tenant: pick(t, "", "t1", "t1"), key: pick(t, "", "", "k1")}
}

// drawVariant returns s with at most one part changed, so that each part alone decides a result.
func drawVariant(t *rapid.T, s sentMessage) sentMessage {
	other := func(current string, values ...string) string {
		i := index(t, len(values))
		if values[i] == current {
			return values[(i+1)%len(values)]
		}
		return values[i]
	}

	switch pick(t, "nothing", "payload", "payload", "name", "tenant", "key", "ID") {
	case "payload":
		s.payload = other(s.payload, "a", "b", "c")
	case "name":
		s.name = other(s.name, "", "Placed", "Paid")
	case "tenant":
		s.tenant = other(s.tenant, "", "t1", "t2")
	case "key":
		s.key = other(s.key, "", "k1", "k2")
	case "ID":
		s.id = other(s.id, "1", "2")
	}

	return s
}

// message returns s with a trace, which must not be compared.
func (s sentMessage) message(trace int) *message.Message {
	msg := message.NewMessage(s.id, []byte(s.payload))
	msg.Metadata = message.Metadata{"id": s.id, "tenant": s.tenant, "key": s.key, "trace": fmt.Sprint(trace)}
	if s.name != "" {
		msg.Metadata.Set("name", s.name)
	}
	return msg
}

// parseSent reverses [sentMessage.message]. The UUID of msg can be a generated one.
func parseSent(msg *message.Message) sentMessage {
	m := msg.Metadata
	return sentMessage{id: m["id"], payload: string(msg.Payload), name: m["name"], tenant: m["tenant"], key: m["key"]}
}
