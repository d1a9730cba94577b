//go:build extended

package lifecycle_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
)

// A pause may take 5 s to reach another process, but it applies immediately in the process that commits it. The operations in this
// file rely on that.

func (m *model) isPaused(r *record) bool { return m.paused[m.cfg.consumer(r.topic)] }

// checkPauses requires that a paused consumer runs no handler and spends no attempt, and that a paused topic is not published.
func (m *model) checkPauses(before, after snapshot) error {
	for _, run := range after.runs[len(before.runs):] {
		if m.paused[m.cfg.consumer(run.topic)] {
			return fmt.Errorf("paused: the handler ran for %s", idOf(run.msg))
		}
	}

	for _, r := range m.records {
		died := after.dead.has(r.id) && !before.dead.has(r.id) && !r.givenUp
		if m.isPaused(r) && (died || after.failures[r.id] > before.failures[r.id]) {
			return fmt.Errorf("paused: %s has spent an attempt", r.id)
		}
	}

	if m.pausedOutput != nil && !maps.Equal(m.pausedOutput, after.output) {
		return fmt.Errorf("paused: the output changed from %v to %v", m.pausedOutput, after.output)
	}

	return nil
}

// setPause pauses or resumes a name, and requires that the store reports whether it was paused before.
func (m *machine) setPause(store controlledStore, name string, before, after bool) (err error) {
	var changed bool
	if after {
		changed, err = store.Pause(m.ctx, inbox.Pause{Name: name})
	} else {
		changed, err = store.Resume(m.ctx, name)
	}
	if err == nil && changed != (before != after) {
		return fmt.Errorf("paused: the pause of %s went from %t to %t, but changed is %t", name, before, after, changed)
	}

	return err
}

// pauseConsumer pauses a consumer, and then sends a message so that the pause is never empty.
func (m *machine) pauseConsumer(t *rapid.T) call {
	name := pick(t, m.cfg.consumers()...)
	m.logf("pause %s", name)
	m.must(m.requestPause(name, noEnd))
	return m.send(t)
}

func (m *machine) resumeConsumer(name string) call {
	m.logf("resume %s", name)
	m.counts["resume"]++
	delete(m.model.paused, name)

	end := m.model.pauseEnds[name]
	delete(m.model.pauseEnds, name)
	if end.isReached {
		table := storeapi.InboxOf(m.sys.inbox).PauseTable()
		m.logf("the pause reaches its end")
		m.counts["a pause reaches its end"]++
		return func() error { return table.Age(m.ctx, name, end.length) }
	}

	return func() error { return m.setPause(m.sys.inbox, name, true, false) }
}

// pauseOutput pauses the topic of the handlers' output, and then sends a message.
func (m *machine) pauseOutput(t *rapid.T) call {
	m.logf("pause the output")
	paused := m.model.pausedOutput != nil
	if !paused {
		m.awaitEmptyOutbox() // a publish that has started would finish
		m.model.pausedOutput = m.sys.output.counts()
	}
	m.must(m.setPause(m.sys.outbox, outputTopic, paused, true))
	return m.send(t)
}

// resume ends one of the pauses.
func (m *machine) resume(t *rapid.T) call {
	if len(m.model.paused) > 0 && (m.model.pausedOutput == nil || oneIn(t, 2)) {
		return m.resumeConsumer(pick(t, slices.Sorted(maps.Keys(m.model.paused))...))
	}

	m.logf("resume the output")
	m.counts["resume the output"]++
	m.model.pausedOutput = nil

	return func() error {
		defer queuetest.Of(m.sys.outbox).WakeUp() // otherwise the forwarder needs up to a second
		return m.setPause(m.sys.outbox, outputTopic, true, false)
	}
}

func (m *machine) resumeAll() {
	for len(m.model.paused) > 0 || m.model.pausedOutput != nil {
		m.apply(m.t, m.resume)
	}
}

// resumeDuring starts a delivery that the router may hold, and then resumes its consumer.
func (m *machine) resumeDuring(r *record, deliver call) call {
	m.model.overlapped = m.model.overlapped || r.listed // the stored copy and the held copy start together
	name := m.cfg.consumer(r.topic)
	resume := m.resumeConsumer(name)
	return func() error {
		wait := background(deliver)
		m.sys.app.mu.Lock()
		runs := slices.Clone(m.sys.app.runs[m.reported:])
		m.sys.app.mu.Unlock()

		var err error
		if slices.ContainsFunc(runs, func(got run) bool { return m.cfg.consumer(got.topic) == name }) {
			err = fmt.Errorf("paused: the handler ran for %s", r.id)
		}

		return errors.Join(err, resume(), wait())
	}
}

// interrupt pauses a consumer while a delivery is in progress, and then resumes it. The delivery must not spend an attempt.
func (m *machine) interrupt(t *rapid.T) call {
	r := m.newRecord(t, m.drawEvent(t))
	name := m.cfg.consumer(r.topic)
	if m.model.paused[name] {
		return m.sendRecord(t, r)
	}

	point := pick(t, "before", "before", "inside")
	send := m.sendRecord(t, r)
	m.logf("pause and resume %s %s the handler", name, point)

	return func() error {
		paused := make(chan struct{})
		pause := func() error { defer close(paused); return m.setPause(m.sys.inbox, name, false, true) }
		wait := background(func() error { return m.sys.app.overlap(point, []call{send, pause}) })
		<-paused
		waitBriefly(nil)
		return errors.Join(m.setPause(m.sys.inbox, name, true, false), wait())
	}
}

// background starts a call and gives it a moment to finish. The returned call waits for its result.
func background(start call) (wait call) {
	var err error
	done := make(chan struct{})
	go func() { defer close(done); err = start() }()
	waitBriefly(done)
	return func() error { <-done; return err }
}
