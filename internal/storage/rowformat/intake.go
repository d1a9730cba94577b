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
	// Digest is that of [inbox.Key], for the message as the intake received it. The row's content can differ between
	// deliveries. Earlier releases have written another hash under the name "digest", which is not read.
	Digest int64 `json:"content_digest,omitempty"`
	// Topic is the intake's topic, if the row has another topic.
	Topic string `json:"topic,omitempty"`
	// Scoped is set if the row has the [Intake.ScopedKey].
	Scoped bool `json:"scoped,omitempty"`
	// Reserved is set if the target has further inbox rows with IdempotencyKey; see [Intake.Reservations].
	Reserved *Reserved `json:"reserved,omitempty"`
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

// Reserved names the consumer and the tenants under which an intake has reserved a message's original idempotency key.
type Reserved struct {
	Target  string   `json:"target"`
	Tenants []string `json:"tenants"`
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
	detached.Reserved = nil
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
		Digest:         in.Digest,
	}
}

// HookKey returns the key of the inbox row that records the dead hook under the intake's name.
func (in *Intake) HookKey() inbox.Key {
	key := in.Key()
	key.Consumer = DeadHookConsumer(key.Consumer)
	key.Digest = 0 // the hook commits once for an ID, whatever its content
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

// Reserve notes that the original idempotency key is reserved in target, where the message has the given tenant.
//
// The key is reserved under its original tenant. A key without a tenant is unique among all tenants, so it is also
// reserved under the new one, which a webhook for the same message would set too.
func (in *Intake) Reserve(target, tenant string) {
	in.Reserved = &Reserved{Target: target, Tenants: []string{in.Tenant}}
	if in.Tenant == "" {
		in.Reserved.Tenants = append(in.Reserved.Tenants, tenant)
	}
}

const reservationPrefix = "intake-key-"

// Reservations returns the keys of the target's inbox rows that reserve the original idempotency key. in may be nil.
//
// Their IDs depend on the message's identity in the intake, so that no other message deletes them. Stored rows have
// these IDs, so they must not change.
func (in *Intake) Reservations() []inbox.Key {
	if in == nil || in.Reserved == nil {
		return nil
	}

	keys := make([]inbox.Key, len(in.Reserved.Tenants))
	for i, tenant := range in.Reserved.Tenants {
		sum := sha256.Sum256(fmt.Appendf(nil, "%+q", []string{in.Consumer, in.MessageID, tenant, in.IdempotencyKey}))
		keys[i] = inbox.Key{
			Consumer:       in.Reserved.Target,
			MessageID:      fmt.Sprintf("%s%x", reservationPrefix, sum[:12]),
			Tenant:         tenant,
			IdempotencyKey: in.IdempotencyKey,
		}
	}
	return keys
}

// IsReservation reports whether id is the ID of one of [Intake.Reservations].
func IsReservation(id string) bool { return strings.HasPrefix(id, reservationPrefix) }
