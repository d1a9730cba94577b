//go:build extended

package middlewares_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// system executes a sequence, as the producer and the operator.
type system struct {
	t      *rapid.T
	ctx    context.Context
	app    *application
	store  *inboxstore.Store
	outage outage
	queue  *queue
	stop   func() error

	paused   bool
	orders   []*message.Message // the latest message of each order
	sent     int
	seenDead map[string]bool
}

func execute(test *testing.T, t *rapid.T, seq sequence) history {
	s := &system{
		t: t, ctx: context.Background(), app: &application{config: seq.config, recorder: &recorder{began: time.Now()}},
		queue: &queue{inFlight: 1, changed: make(chan struct{}, 1)}, seenDead: map[string]bool{},
	}

	if seq.Ordering == "none" {
		s.queue.inFlight = 4
	}

	s.store = openStore(test, t, &s.outage)
	s.start()
	defer func() { require.NoError(t, s.stop()) }()

	for _, step := range seq.steps {
		s.apply(step)
	}

	s.finish()
	return s.app.history()
}

func (s *system) start() {
	stop, err := startProcess(s.app, s.store, s.queue)
	require.NoError(s.t, err)
	s.stop = stop
}

func (s *system) apply(step step) {
	switch step.op {
	case send, resend, resendNewID:
		s.send(step)
	case pause, resume:
		s.setPaused(step.op)
	case providerDown, providerUp:
		s.app.record(stepBegan, nil, string(step.op))
		s.app.failure.Store(step.failure)
	case storeDown, storeUp:
		if !s.paused { // a router cannot read a pause during an outage
			s.setStore(step.op)
		}
	case restart:
		s.app.record(stepBegan, nil, string(step.op))
		require.NoError(s.t, s.stop())
		s.setStore(storeUp) // the router does not start without its database
		s.start()
	}

	time.Sleep(step.duration)
	if !s.outage.down.Load() {
		s.listDead()
	}
}

func (s *system) send(step step) {
	s.sent++
	id := fmt.Sprint("m", s.sent)

	order := len(s.orders)
	if order == 0 {
		step.op = send
	}

	if step.op == send {
		s.orders = append(s.orders, s.app.newMessage(id, order, step.quirk))
	} else {
		order = step.order % order
		if step.op == resendNewID {
			s.orders[order] = s.app.newMessage(id, order, s.orders[order].Metadata["quirk"])
		}
	}

	msg := s.orders[order].Copy()
	msg.Metadata.Set("sent_at", time.Now().Format(time.RFC3339Nano))
	s.app.record(stepBegan, msg.Metadata, string(step.op))
	s.queue.add(msg)
}

func (s *system) setStore(op operation) {
	if down := op == storeDown; s.outage.down.Swap(down) != down {
		s.app.record(stepBegan, nil, string(op))
	}
}

// setPaused records a pause after its commit, and a resume before its commit.
func (s *system) setPaused(op operation) {
	if s.paused == (op == pause) {
		return
	}

	s.setStore(storeUp)
	var err error
	s.paused = op == pause
	if s.paused {
		_, err = s.store.Pause(s.ctx, inbox.Pause{Name: consumer})
		s.app.record(stepBegan, nil, string(op))
	} else {
		s.app.record(stepBegan, nil, string(op))
		_, err = s.store.Resume(s.ctx, consumer)
	}
	require.NoError(s.t, err)
}

// listDead also records the messages that have become dead since its last call.
func (s *system) listDead() []inboxstore.DeadRow {
	rows, err := s.store.ListDead(s.ctx, inboxstore.DeadFilter{Consumer: consumer})
	require.NoError(s.t, err)

	for _, row := range rows {
		if death := fmt.Sprint(row.Seq, row.DiedAt); !s.seenDead[death] {
			s.seenDead[death] = true
			s.app.recordAt(row.DiedAt, died, row.Envelope.Message.Metadata, row.LastError)
		}
	}

	return rows
}

// finish lets all retries end. It then removes every cause of failure, and replays the dead messages.
func (s *system) finish() {
	s.setStore(storeUp)
	s.setPaused(resume)
	s.drain()
	s.app.record(stepBegan, nil, "recovery")
	s.app.failure.Store("")
	s.app.recovered.Store(true)

	for _, row := range s.listDead() {
		time.Sleep(breakerTimeout + time.Second) // the breaker then lets one message pass
		s.app.record(replayed, row.Envelope.Message.Metadata, row.Envelope.Message.UUID)
		_, err := s.store.ReplayDead(s.ctx, row.Seq)
		require.NoError(s.t, err)
		s.drain()
	}
}

// drain waits until every message is acked, and is finished or dead.
func (s *system) drain() {
	endOfHistory := testutil.Showing(func() string {
		h := s.app.history()
		return fmt.Sprintf("end of the history:\n%s", h[max(0, len(h)-20):])
	})

	testutil.EventuallyNoError(s.t, "every message to finish", func() error {
		unacked := s.queue.len()
		stored, err := s.store.Stored(s.ctx, consumer)
		require.NoError(s.t, err)
		s.listDead()

		if unacked > 0 || stored.Accepted+stored.Leased+stored.Waiting > 0 {
			return fmt.Errorf("%d unacked, stored %+v", unacked, stored)
		}
		return nil
	}, testutil.Within(30*time.Minute), testutil.Every(poll), endOfHistory)
}
