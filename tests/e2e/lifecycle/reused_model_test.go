//go:build extended

package lifecycle_test

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The causes of a failure.
const (
	causeHandler  = "the handler"
	causeConflict = "a conflict"
)

// knownMessage is a message that the inbox knows.
type knownMessage struct {
	sentMessage
	state    inbox.State // waiting, dead, handled or canceled
	cause    string      // of its last failure
	reused   bool        // it has a "reused-" ID instead of its own
	accepted bool        // it reserves its ID and key while it waits, unlike a broker's message
	keyFreed bool        // it was erased when it did not hold its key
	erased   bool
}

func (k *knownMessage) String() string {
	return fmt.Sprintf("%s %s (reused: %t, cause: %s)", k.state, k.sentMessage, k.reused, k.cause)
}

func (k *knownMessage) dead() bool    { return k.state == inbox.StateDead }
func (k *knownMessage) waiting() bool { return k.state == inbox.StateWaiting }
func (k *knownMessage) failed() bool  { return k.dead() || k.waiting() }

// reserves reports whether k keeps other messages with its ID or key from running.
func (k *knownMessage) reserves() bool { return !k.failed() || (k.waiting() && k.accepted) }

func (k *knownMessage) hasID(id string) bool { return k.id == id && !k.reused }

// reuseModel predicts the effects, the hooks and the failed messages of a consumer whose messages share IDs and keys.
// It has no state that a restart could clear.
type reuseModel struct {
	cfg     reuseConfig
	counts  coverage
	known   []*knownMessage
	effects []sentMessage
	hooks   []sentMessage
}

func (m *reuseModel) where(match func(*knownMessage) bool) []*knownMessage {
	return slices.DeleteFunc(slices.Clone(m.known), func(k *knownMessage) bool { return !match(k) })
}

func (m *reuseModel) first(match func(*knownMessage) bool) *knownMessage {
	return append(m.where(match), nil)[0]
}

func (m *reuseModel) remove(k *knownMessage) {
	m.known = m.where(func(other *knownMessage) bool { return other != k })
}

func (m *reuseModel) keyHolder(s sentMessage) *knownMessage {
	return m.first(func(k *knownMessage) bool { return k.reserves() && !k.keyFreed && k.hasKeyOf(s) })
}

func (m *reuseModel) idHolder(id string) *knownMessage {
	return m.first(func(k *knownMessage) bool { return k.reserves() && k.hasID(id) })
}

// holder returns the message that reserves the key or else the ID of s, or nil.
func (m *reuseModel) holder(s sentMessage) *knownMessage {
	return cmp.Or(m.keyHolder(s), m.idHolder(s.id))
}

// compensatedOriginal returns the dead letter that has the key or else the ID of s, if its hook has committed.
// A hook commits once per ID and once per key, so it also covers the later deaths with either.
func (m *reuseModel) compensatedOriginal(s sentMessage) *knownMessage {
	i := slices.IndexFunc(m.hooks, s.hasKeyOf)
	if i < 0 {
		i = slices.IndexFunc(m.hooks, func(hook sentMessage) bool { return hook.id == s.id })
	}
	if i < 0 {
		return nil
	}

	withKey := m.first(func(k *knownMessage) bool { return k.dead() && k.hasID(m.hooks[i].id) && k.hasKeyOf(s) })
	if withKey != nil {
		return withKey
	}
	return m.first(func(k *knownMessage) bool { return k.dead() && k.hasID(s.id) })
}

// conflicts reports whether s, which does not run because of original, is a different message.
func (m *reuseModel) conflicts(original *knownMessage, s sentMessage) bool {
	switch {
	case original.hasKeyOf(s):
		m.counts["duplicate by key"]++
	case original.erased:
		m.counts["erased ID"]++
	case original.duplicates(s):
		m.counts["duplicate by content"]++
	default:
		m.counts["conflict with a "+string(original.state)+" message"]++
		return true
	}

	return false
}

// failedBeside returns the failed message that has the ID of s and is a different one, or nil.
func (m *reuseModel) failedBeside(s sentMessage) *knownMessage {
	return m.first(func(k *knownMessage) bool { return k.failed() && k.hasID(s.id) && !k.duplicates(s) })
}

// predictsFailureOf reports whether the model knows the rows after a broker's message s has failed. It does not know
// which of two different failed messages keeps their ID; see TestA27_PayloadsOfAFailedIDAreKept. It also does not
// model that a row keeps a key or tenant that its failed duplicate lacks.
func (m *reuseModel) predictsFailureOf(s sentMessage) bool {
	hasMore := m.first(func(k *knownMessage) bool {
		lacksPart := (s.key == "" && k.key != "") || (s.tenant == "" && k.tenant != "")
		return k.failed() && k.hasID(s.id) && lacksPart
	})
	return hasMore == nil && m.failedBeside(s) == nil
}

// displaced reports whether a different message has taken the ID of the failed message k.
func (m *reuseModel) displaced(k *knownMessage) bool {
	holder := m.idHolder(k.id)
	return !k.reused && holder != nil && holder != k
}

// deliver predicts a broker's delivery. The handler has the given result if it runs.
func (m *reuseModel) deliver(s sentMessage, result runResult) {
	original := cmp.Or(m.holder(s), m.compensatedOriginal(s))
	if original == nil {
		if m.failedBeside(s) != nil {
			m.counts["run beside a failed message"]++
		}
		m.run(&knownMessage{sentMessage: s}, result)
		return
	}

	if m.conflicts(original, s) && !m.cfg.AcceptsReuse {
		m.counts["store a conflict"]++
		m.storeReused(&knownMessage{sentMessage: s, cause: causeConflict})
	}
}

// accept predicts a call of Accept, and returns whether it stores s, and whether it fails with a conflict.
func (m *reuseModel) accept(s sentMessage, result runResult) (stored, conflict bool) {
	// The call looks for a compensated message only by its ID. Unlike a delivery, it does not take the place of a retry.
	compensated := m.compensatedOriginal(sentMessage{id: s.id})
	retry := m.first(func(k *knownMessage) bool { return k.waiting() && k.hasID(s.id) })
	original := cmp.Or(m.holder(s), compensated, retry)

	switch {
	case original == nil:
	case original.state == inbox.StateCanceled:
		m.counts["accept a canceled message"]++
		return false, true
	default:
		return false, m.conflicts(original, s)
	}

	if dead := m.failedBeside(s); dead != nil {
		m.counts["accept beside a dead message"]++
		m.storeReused(dead)
	}

	m.remove(m.first(func(k *knownMessage) bool { return k.dead() && k.hasID(s.id) }))
	m.runAccepted(&knownMessage{sentMessage: s, accepted: true}, result)
	return true, false
}

// runAccepted predicts the turn of an accepted message. It is skipped if a dead letter with its key is compensated.
func (m *reuseModel) runAccepted(k *knownMessage, result runResult) {
	dead := m.compensatedOriginal(k.sentMessage)
	if dead == nil || !dead.hasKeyOf(k.sentMessage) {
		m.run(k, result)
	}
}

// storeReused makes k a "reused-" dead letter. There is one per ID, content, tenant and key, and it stays replayed once
// an operator has replayed it. storeReused reports whether k has become that letter.
func (m *reuseModel) storeReused(k *knownMessage) bool {
	m.remove(k)

	twin := m.first(func(other *knownMessage) bool { return other.reused && other.sentMessage == k.sentMessage })
	if twin != nil && !twin.dead() {
		return false
	}
	m.remove(twin)

	k.state = inbox.StateDead
	k.reused = true
	k.accepted = true
	m.known = append(m.known, k)
	return true
}

// run predicts a run of the handler. The message takes the place of its failed duplicates, but of no other message.
func (m *reuseModel) run(k *knownMessage, result runResult) {
	m.known = m.where(func(other *knownMessage) bool {
		superseded := !k.reused && other.failed() && other.hasID(k.id) && other.duplicates(k.sentMessage)
		return other != k && !superseded
	})
	m.known = append(m.known, k)

	switch result {
	case runSucceeds:
		k.state = inbox.StateHandled
		m.effects = append(m.effects, k.sentMessage)
	case runFails:
		k.state = inbox.StateWaiting
		k.cause = causeHandler
	default:
		k.state = inbox.StateDead
		k.cause = causeHandler
		m.runHook(k)
	}
}

func (m *reuseModel) runHook(k *knownMessage) {
	hasRun := slices.ContainsFunc(m.hooks, func(hook sentMessage) bool { return hook.id == k.id || hook.hasKeyOf(k.sentMessage) })
	if m.cfg.DeadHook && !k.reused && !hasRun {
		m.hooks = append(m.hooks, k.sentMessage)
	}
}

// retry predicts the due retry of k. A broker's message is judged again, because it has reserved nothing.
func (m *reuseModel) retry(k *knownMessage, result runResult) {
	if m.displaced(k) {
		m.counts["retry a displaced message"]++
	}

	m.remove(k)
	if k.accepted {
		m.runAccepted(k, result)
	} else {
		m.deliver(k.sentMessage, result)
	}
}

// replay predicts the replay of k by its row number, and reports whether it runs.
func (m *reuseModel) replay(k *knownMessage, result runResult) bool {
	if m.keyHolder(k.sentMessage) != nil {
		return false
	}

	if m.displaced(k) {
		m.counts["replay a displaced message"]++
		if !m.storeReused(k) {
			return false
		}
	}

	m.run(k, result)
	return true
}

// erase withdraws the failed messages with an ID, and makes the ID match any content.
func (m *reuseModel) erase(id string) {
	for _, k := range m.where(func(k *knownMessage) bool { return k.id == id }) {
		if m.displaced(k) {
			m.remove(k)
			continue
		}

		// A dead message has freed its key, and a broker's retry may have lost its key to another message.
		if k.dead() || (!k.reserves() && m.keyHolder(k.sentMessage) != nil) {
			k.keyFreed = true
		}
		if k.failed() {
			k.state = inbox.StateCanceled
		}
		k.erased = true
	}
}
