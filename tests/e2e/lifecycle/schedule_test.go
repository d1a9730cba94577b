//go:build extended

package lifecycle_test

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// scheduleWithKey accepts a message that is not due, with the ordering key that most messages have.
func (m *machine) scheduleWithKey(t *rapid.T) call {
	r := m.healthyRecord(t, "o1")
	m.logf("schedule %s", r.id)
	accept := m.accept(r, later())
	r.scheduled = true
	return accept
}

// mustYield reports whether head is an accepted message that has not failed, and due is in the retry queue.
// Find reports a replayed message as accepted in either queue, but with an error. If either queue is
// possible, the message must run unless Find reports it as blocked.
func (m *model) mustYield(head, due row, s snapshot) bool {
	inRetryQueue := func(r row) bool {
		replayed := r.found.LastError != "" && (!m.record(r.id).mainQueue || r.found.StateName() == "pending")
		return r.id == due.id && (r.found.State == inbox.StateWaiting || replayed)
	}
	accepted := head.found.State == inbox.StateAccepted && (head.found.LastError == "" || !m.record(head.id).viaBroker)
	return accepted && slices.ContainsFunc(s.pending, inRetryQueue)
}

// mayYield reports whether r is from a broker, and earlier is an accepted message that is scheduled or
// waits for a scheduled message. Due times then decide which of them goes first.
func (m *model) mayYield(earlier, r *record) bool {
	return r.viaBroker && earlier.viaAccept && slices.ContainsFunc(m.records, func(head *record) bool {
		return head.timed && head.viaAccept && (head == earlier || (m.sameQueue(head, earlier) && head.position.from <= earlier.position.to))
	})
}
