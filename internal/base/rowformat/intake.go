package rowformat

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// An intake is a handler from throttle.Intake. It receives a broker's message under its own consumer name, and stores
// the message for a throttled consumer, its target, which handles it later. A header in the stored row's metadata holds
// an [Intake]. The inbox uses that value to delete the intake's inbox row when the message becomes dead, so that a new
// delivery can pass the intake again. A replay restores the inbox row.
//
// The dead hook is the application's OnDead function. An inbox row records that it has run, so that it runs only
// once.

// Intake identifies a message as a handler of throttle.Intake received it. The intake's consumer has an inbox row
// with this identity, except while the message is dead; see also [Intake.Retained].
type Intake struct {
	Consumer string `json:"consumer"`
	// MessageID is empty if the intake has no inbox row. Consumer is then the name of its handler.
	MessageID      string `json:"id,omitempty"`
	Tenant         string `json:"tenant,omitempty"`
	IdempotencyKey string `json:"key,omitempty"`
	// UUID is the message's UUID in the intake, if that differs from MessageID.
	UUID []byte `json:"broker_uuid,omitempty"`
	// Digest identifies the payload that the broker delivered. The row's payload can differ between deliveries.
	Digest []byte `json:"digest,omitempty"`
	// Topic is the intake's topic, if the row has another topic.
	Topic string `json:"topic,omitempty"`
	// Scoped is set if the row has the [Intake.ScopedKey].
	Scoped bool `json:"scoped,omitempty"`
	// Sibling is set if the delivery has already stored another message. Each of them needs a dead hook, so only the
	// first shares the intake's record of the hook.
	Sibling bool `json:"sibling,omitempty"`
	// Hooked is set if the dead hook had committed under the intake's name. That record can be purged once the
	// message has left the intake.
	Hooked bool `json:"hooked,omitempty"`
	// Retained is set if the intake's handler has had other effects. Its inbox row then stays while the message is
	// dead, because another delivery would repeat those effects.
	Retained bool `json:"retained,omitempty"`
}

// HasRow reports whether the intake deduplicates its messages, and so has written an inbox row for this one. in may be
// nil.
func (in *Intake) HasRow() bool { return in != nil && in.MessageID != "" }

// WithoutRow returns in for a message in a "reused-" row. The intake's inbox row can belong to the other message with
// its ID, so a replay or a death must not change it. in may be nil.
func (in *Intake) WithoutRow() *Intake {
	if !in.HasRow() {
		return in
	}

	detached := *in
	detached.MessageID = ""
	if detached.UUID == nil { // MessageID has also served as the UUID
		detached.UUID = []byte(in.MessageID)
	}
	return &detached
}

// Key returns the key of the intake's inbox row.
func (in *Intake) Key() inbox.Key {
	return inbox.Key{
		Consumer:       in.Consumer,
		MessageID:      in.MessageID,
		Tenant:         in.Tenant,
		IdempotencyKey: in.IdempotencyKey,
	}
}

// HookKey returns the key of the inbox row that records the dead hook under the intake's name.
func (in *Intake) HookKey() inbox.Key {
	key := in.Key()
	key.Consumer = DeadHookConsumer(key.Consumer)
	return key
}

// ScopedKey returns the idempotency key for a message that the intake stores under another tenant than in.Tenant. An
// idempotency key is unique only within its tenant, so in.IdempotencyKey could match an unrelated message of the new
// tenant. The result therefore also names the intake and the original tenant.
//
// service is the router's Config.Service. Its prefix is removed from the intake's name, so that setting Service later
// does not change the key.
//
// earlier is the number of messages that this delivery has already stored for the same target. Each further message
// gets a number in its key, so that it is not a duplicate of the first.
func (in *Intake) ScopedKey(service string, earlier int) string {
	scope := fmt.Sprintf("intake %+q, tenant %+q", strings.TrimPrefix(in.Consumer, service+"/"), in.Tenant)
	if earlier > 0 {
		scope += fmt.Sprintf(", message %d", earlier+1)
	}
	return StorableKey("(" + scope + ") " + in.IdempotencyKey)
}

// PayloadDigest returns the value of [Intake.Digest]. The inbox compares digests to tell a redelivery from a
// different message with the same ID. Rows store the result, so its length must not change.
func PayloadDigest(payload []byte) []byte {
	sum := sha256.Sum256(payload)
	return sum[:12]
}
