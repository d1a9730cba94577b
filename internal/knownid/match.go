package knownid

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Later is a message that Append or Accept compares with an earlier one.
type Later struct {
	Key     inbox.Key
	Message *message.Message
	Rules   Rules
}

// Rules are what package jobs knows about a message that it sends. The zero value applies to all other messages.
type Rules struct {
	// Type makes a payload in other bytes the same content, if the handler would receive the same value. It can be nil.
	Type PayloadType
	// SharedKey is set if a tenant's handler has sent an idempotency key without a tenant. All tenants share such a
	// key, so an earlier message with other content may be another tenant's.
	SharedKey bool
}

// A PayloadType is the type into which a handler decodes its payloads.
type PayloadType interface {
	DecodeToSameValue(a, b []byte) bool
}

// Match is the comparison of a message that Append or Accept has not stored with the earlier message that has its ID
// or idempotency key. The zero value stands for a new message.
type Match struct {
	// Verdict applies to webhooks and intakes. For the application, see [Match.FailsCall].
	Verdict Verdict
	Earlier Earlier
	Later   Later
}

// Compare is like [Judge], but also applies the rules of later.
func Compare(earlier Earlier, later Later) Match {
	m := Match{Earlier: earlier, Later: later}

	key := later.Key
	if later.Rules != (Rules{}) && m.hasEqualContent() {
		key.Digest = earlier.Key.Digest
	}
	m.Verdict = Judge(earlier, key)

	if m.collidesOnSharedKey() {
		m.Verdict = Conflict
		if earlier.Dead {
			m.Verdict = BesideDead
		}
	}

	return m
}

// hasEqualContent compares the messages by bytes, and then by value. Unlike their digests, it ignores their IDs.
func (m Match) hasEqualContent() bool {
	earlier := m.Earlier
	later := m.Later.Message
	isEarlierContent := func(payload []byte) bool {
		return Digest(earlier.Key.MessageID, payload, later.Metadata) == earlier.Key.Digest
	}

	if earlier.Key.Digest == 0 || isEarlierContent(later.Payload) {
		return true
	}

	// The stored payload no longer has the digest after a purge or an operator's edit.
	payloadType := m.Later.Rules.Type
	if payloadType == nil || earlier.Message == nil || !isEarlierContent(earlier.Message.Payload) {
		return false
	}
	return payloadType.DecodeToSameValue(earlier.Message.Payload, later.Payload)
}

// collidesOnSharedKey reports whether the idempotency key would hide a message that may belong to another tenant.
func (m Match) collidesOnSharedKey() bool {
	return m.Later.Rules.SharedKey && hasSameKey(m.Earlier.Key, m.Later.Key) && !m.Earlier.Erased && !m.hasEqualContent()
}

// Repeat returns the match of later, which has the ID or idempotency key of m.Later and follows it in the same call.
func (m Match) Repeat(later Later) Match {
	if direct := Compare(m.Earlier, later); direct.Verdict != Unrelated {
		return direct
	}

	// No row has recorded what the two messages of the call have in common. If they are one message, they have one result.
	inCall := Compare(Earlier{Key: m.Later.Key, Message: m.Later.Message}, later)
	if inCall.Verdict == Duplicate {
		return m
	}
	return inCall
}

// FailsCall reports whether the message is a conflict for a call of the application, such as Append or Accept. The
// duplicate of a canceled message would never run, so its caller must get an error too.
func (m Match) FailsCall() bool {
	return m.Verdict == Conflict || (m.Verdict == Duplicate && m.Earlier.Canceled)
}

// Explain returns why the message fails the call, and the fix. It contains no tenant or key, because errors are logged.
func (m Match) Explain() string {
	switch {
	case m.collidesOnSharedKey():
		return "the earlier message with this idempotency key has another payload, and may be another tenant's, " +
			"because all tenants share a key without a tenant; set Options.Tenant"
	case m.Earlier.Canceled:
		return "the earlier message was canceled; use a new ID and, if it has one, a new idempotency key"
	case hasOtherKeyOrTenant(m.Earlier.Key, m.Later.Key):
		return "the earlier message with this ID has another tenant or idempotency key; give each message its own ID, " +
			"or give work that tenants share an idempotency key without a tenant"
	}

	return `the earlier message with this ID has another payload or metadata entry "name"; ` +
		"give each message its own ID, or set an idempotency key if one message can be encoded in several ways"
}
