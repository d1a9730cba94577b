//go:build extended

package lifecycle_test

import "slices"

// model tracks what the inbox owes for each message. It does not predict states: invariants_test.go checks the observed ones.
type model struct {
	cfg     *config
	records []*record
	// handled has the ids and idempotency keys that had an effect since the last purge. They must not have another effect.
	handled map[identity]bool
	// covered has the ids and keys that ever had an effect or are stored under the former consumer name. They may be skipped.
	covered map[identity]bool
	// withdrawn has the entries of handled whose message is canceled or erased. Forgetting retains them.
	withdrawn map[identity]bool
	// compensated has the ids and keys for which the dead hook must not have another effect.
	compensated map[identity]bool
	refunded    map[identity]*record // the ids and keys of the compensated messages before the current step
	overlapped  bool                 // the current step has concurrent operations
	applied     map[int]bool         // the runs whose effects are recorded
	checked     int                  // the number of runs whose message is checked
	now         span                 // the current step

	paused       map[string]bool     // by consumer
	pauseEnds    map[string]pauseEnd // of the consumers whose pause has an end
	pausedOutput map[string]int      // the published messages when the output topic was paused, or nil if it is not paused
}

type identity struct{ consumer, id, tenant, key string }

// span is an interval of logical time. Messages with overlapping spans have no defined order.
type span struct{ from, to int }

const stepLength = 100

type record struct {
	event
	bodies []body   // the payloads that the handler may see
	keys   []string // the idempotency keys that it had at any time

	open       bool // acknowledged or accepted, and not yet handled or removed
	queued     bool // open and not dead
	accepted   bool // queued by Accept
	mainQueue  bool // Accept was called since it last had no stored row, so a replay may use the main queue
	keyKnown   bool // the inbox has certainly recorded its idempotency key
	superseded bool // closed because another message had the effect of its key
	touched    bool // an operation of the current step refers to it
	wasDead    bool // the last snapshot has its dead letter
	listed     bool // the last snapshot has an unfinished copy, which may be a duplicate
	scheduled  bool // it must not run before an operation makes it due
	postponed  bool // by the last Reschedule; RetryNow skips such a message unless it has failed
	timed      bool // Accept or Reschedule has set its due time, which then decides its order among a broker's messages
	canceled   bool // by Cancel or Erase, since the last purge
	erased     bool // canceled by Erase, so a redelivery must not store its data again
	retained   bool // canceled, erased or stranded at any time, so it may be skipped after its consumer is forgotten
	position   span // when it joined the queue of its ordering key

	viaBroker, viaAccept, replayed, givenUp bool // at any time
	copied                                  bool // it was resent during a pause, so it may have an extra row that a snapshot does not show
	revived                                 bool // an operator has replayed it, and it has not finished or died since
	edited                                  bool // at any time
	effects, deadLetters                    int
	effectRun                               int // 1 + the index of the run that took effect in the current step, or 0
}

func (m *model) record(id string) *record {
	if i := slices.IndexFunc(m.records, func(r *record) bool { return r.id == id }); i >= 0 {
		return m.records[i]
	}
	return nil
}

func (m *model) id(r *record) identity { return identity{consumer: m.cfg.bareName(r.topic), id: r.id} }

// key falls back to the id for a payload without an idempotency key.
func (m *model) key(r *record, b body) identity {
	if b.key() == "" {
		return m.id(r)
	}
	return identity{consumer: m.cfg.bareName(r.topic), tenant: r.tenant, key: b.key()}
}

// duplicate reports whether the inbox may drop the message.
func (m *model) duplicate(r *record) bool {
	return m.covered[m.id(r)] || slices.ContainsFunc(r.bodies, func(b body) bool { return m.covered[m.key(r, b)] })
}

func (m *model) sameQueue(a, b *record) bool {
	return a != b && a.order != "" && a.order == b.order && m.id(a).consumer == m.id(b).consumer
}

// arrive records a delivery or an Accept. With mayRequeue, a queued message may either keep its position or go last.
func (m *model) arrive(r *record, mayRequeue bool) {
	r.keys = append(r.keys, r.body.key())
	r.touched = true
	r.scheduled = false

	if !slices.Contains(r.bodies, r.body) {
		r.bodies = append(r.bodies, r.body)
	}

	switch {
	case m.handled[m.id(r)]:
		return
	case m.refunded[m.id(r)] != nil && !m.overlapped: // it stays dead
		return
	case m.duplicate(r): // a leftover copy may still have an earlier position
		r.position = span{0, m.now.to}
		r.keyKnown = r.keyKnown && m.handled[m.key(r, r.body)]
	case !r.queued:
		r.position = m.now
	case mayRequeue:
		r.position = span{min(r.position.from, m.now.from), m.now.to}
	}

	r.open = true
	r.queued = true
}

// replay puts a dead message last in its queue. Rank orders the messages of one call.
func (m *model) replay(r *record, rank int) {
	r.touched = true
	r.replayed = true
	r.revived = true
	r.scheduled = false
	if r.open && !r.queued {
		r.position = span{m.now.from + rank, m.now.from + rank}
		r.queued = true
	}
}

func (m *model) edit(r *record, b body) {
	if slices.ContainsFunc(r.bodies, func(old body) bool { return old.key() != b.key() }) {
		r.open = r.open || r.superseded // a new key can turn a duplicate into a new message
	}
	r.keys = append(r.keys, b.key())
	r.bodies = []body{b}
	r.edited = true
	r.keyKnown = false
	m.replay(r, 0)
}

// close ends the inbox's obligation. The message must have no effect unless it arrives again.
func (r *record) close() {
	r.open = false
	r.queued = false
	r.accepted = false
	r.keyKnown = false
	r.superseded = false
}

// purge forgets what was handled. Stored duplicates stay duplicates, provided that the inbox has seen their key.
func (m *model) purge() {
	for _, r := range m.records {
		if r.keyKnown && !slices.ContainsFunc(r.bodies, func(b body) bool { return !m.handled[m.key(r, b)] }) {
			r.close()
			r.superseded = true
		}
		r.canceled = false
		r.erased = false
	}

	clear(m.handled)
	clear(m.withdrawn)
}

// cancel withdraws a message. Its id stays in use, and so does its idempotency key, provided that the inbox has recorded it.
func (m *model) cancel(r *record) {
	if r.keyKnown && len(r.bodies) == 1 {
		m.withdraw(m.key(r, r.bodies[0]))
	}
	m.withdraw(m.id(r))
	r.canceled = true
	r.touched = true
	m.strand(r)
}

// strand ends the inbox's obligation for a message and its duplicates, as when it is left under the former consumer name.
func (m *model) strand(r *record) {
	r.retained = true
	m.covered[m.id(r)] = true
	for _, b := range r.bodies {
		m.covered[m.key(r, b)] = true
	}
	r.close()
}

// endStep adopts a snapshot that satisfies the invariants.
func (m *model) endStep(s snapshot) {
	for _, r := range m.records {
		if !s.stored(r.id) {
			r.close()
			r.mainQueue = false
		}

		r.listed = s.queued(r.id)
		r.wasDead = s.dead.has(r.id)
		r.queued = r.open && r.listed
		r.accepted = r.accepted && r.queued
		r.revived = r.revived && r.listed
		r.touched = false
		r.effectRun = 0
		r.deadLetters = s.deadLetters[r.id]
	}

	m.refunded = m.compensatedIn(s)
	m.now = span{m.now.to + 1, m.now.to + stepLength}
	m.overlapped = false
}

// owed returns the messages that still need an effect.
func (m *model) owed() []*record {
	return slices.DeleteFunc(slices.Clone(m.records), func(r *record) bool { return !r.open || m.duplicate(r) })
}
