//go:build extended

package lifecycle_test

import (
	"errors"
	"maps"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// withdraw reserves an id or a key for a canceled or erased message.
func (m *model) withdraw(id identity) {
	m.withdrawn[id] = m.withdrawn[id] || !m.handled[id]
	m.handled[id] = true
}

// forget ends the deduplication of a consumer's processed messages. Unlike after a purge, the inbox may no longer skip them.
func (m *model) forget(consumer string, s snapshot) {
	retained := map[identity]bool{}
	for _, r := range m.records {
		if m.id(r).consumer != consumer {
			continue
		}
		if r.superseded && !r.canceled && s.stored(r.id) { // its key is free again
			r.open = true
			r.queued = s.queued(r.id)
			r.superseded = false
			r.position = span{0, m.now.to}
		}

		r.touched = true

		if r.retained {
			retained[m.id(r)] = true
			for _, b := range r.bodies {
				retained[m.key(r, b)] = true
			}
		}
	}

	maps.DeleteFunc(m.handled, func(id identity, _ bool) bool { return id.consumer == consumer && !m.withdrawn[id] })
	maps.DeleteFunc(m.covered, func(id identity, _ bool) bool { return id.consumer == consumer && !retained[id] })
}

// forget rebuilds a consumer as the manual describes: it stops the service, forgets the consumer and its former name, and sends
// the consumer's messages again. At least one of them is erased.
func (m *machine) forget(t *rapid.T) call {
	m.resumeAll() // a new pause would delay the call by 5 s
	r := m.drawHealthy(t)
	m.apply(t, func(t *rapid.T) call { return m.sendRecord(t, r) })
	erased := m.healthyRecord(t, r.order)
	erased.topic = r.topic
	m.apply(t, func(t *rapid.T) call { return m.sendRecord(t, erased) })

	// A dry run could count a rescued copy that the router is about to delete.
	m.logf("erase %s", erased.id)
	_, err := m.sys.inbox.Erase(m.ctx, inbox.Erasure{MessageID: erased.id})
	m.must(errors.Join(err, m.afterErasure(erased)))
	m.settle()
	names := slices.Compact([]string{m.cfg.bareName(r.topic), m.cfg.consumer(r.topic)})
	m.logf("forget %v", names)

	return func() error {
		// The outbox would skip the output of a second effect while it holds the output of the first.
		m.awaitEmptyOutbox()
		m.must(m.sys.stop())
		awaitClockTick()
		_, err := m.sys.outbox.Purge(m.ctx, outboxstore.PurgePolicy{Forwarded: time.Microsecond})
		m.must(err)

		_, err = m.sys.db.Exec("DELETE FROM inbox_schema_routers") // a heartbeat would take 25 s to expire
		m.must(err)

		for _, name := range names {
			m.await("ForgetProcessed to succeed for "+name, func() error { // a lease can outlast its process
				n, err := m.sys.inbox.ForgetProcessed(m.ctx, name, nil)
				m.counts["forgotten messages"] += int(n)
				return err
			})
		}

		m.model.forget(names[0], m.last)
		m.must(m.sys.start())

		for _, r := range m.model.records {
			if m.model.id(r).consumer == names[0] {
				m.settle()
				m.must(m.sendRecord(t, r)())
			}
		}

		return nil
	}
}
