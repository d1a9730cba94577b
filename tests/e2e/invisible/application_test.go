//go:build extended

package invisible_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// application has the handler, the middleware, the dead hook and the publisher. Its state survives restarts.
type application struct {
	*sequence
	db *database

	mu              sync.Mutex
	position, round int
	paused          bool           // a pause is at least 5 s old
	running         int            // deliveries inside the middleware, for example waiting for a lease
	active          time.Time      // when a delivery or a publish last ended
	busyUntil       time.Time      // a delivery that found a lease is retried after a short backoff
	faultBegan      map[*fault]int // the round of the first run; shared by both runs
	calls           []call
	published       []*message.Message
}

// call records that the library called the application. The table commits has the indexes of the calls that took effect.
type call struct {
	*event
	kind            callKind
	position, round int
	failed, paused  bool
	seenTenant      string
}

type callKind int

const (
	handlerRun callKind = iota
	hookRun
	deliveryEnd // the middleware saw no error; this includes skipped duplicates
)

type tenantKey struct{}

func (a *application) locked(fn func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	fn()
}

func (a *application) touch() { a.locked(func() { a.active = time.Now() }) }

func (a *application) eventOf(payload []byte) *event {
	return a.events[slices.IndexFunc(a.events, func(e *event) bool { return e.id == string(payload) })]
}

func (a *application) middleware(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		a.locked(func() { a.running++ })
		defer a.locked(func() {
			a.running = a.running - 1
			a.active = time.Now()
		})

		e := a.eventOf(msg.Payload)
		time.Sleep(e.latency) // lets concurrent deliveries overtake each other

		msg.SetContext(context.WithValue(msg.Context(), tenantKey{}, e.tenant))
		output, err := next(msg)
		if err == nil {
			a.record(call{event: e, kind: deliveryEnd})
		} else if errors.Is(err, inbox.ErrInFlight) {
			a.locked(func() { a.busyUntil = time.Now().Add(10 * time.Second) })
		}

		return output, err
	}
}

func (a *application) tenantAndKey(msg *message.Message) (tenant, key string) {
	e := a.eventOf(msg.Payload)
	if a.IdempotencyKey {
		key = e.key
	}

	return e.tenant, key
}

func (a *application) messageID(msg *message.Message) string { return a.eventOf(msg.Payload).id }

func (a *application) record(c call) (n int, failed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	c.position = a.position
	c.round = a.round
	c.paused = a.paused

	if c.kind == handlerRun {
		if _, began := a.faultBegan[c.fault]; !began {
			a.faultBegan[c.fault] = a.round
		}
		c.failed = a.round < a.faultBegan[c.fault]+c.fault.rounds
	}

	a.calls = append(a.calls, c)
	return len(a.calls) - 1, c.failed
}

// commit writes in the transaction of ctx, or on the pool for a leased handler.
func (a *application) commit(ctx context.Context, n int) error {
	exec := a.db.ExecContext
	if tx, err := uow.Tx[*sql.Tx](ctx); err == nil {
		exec = tx.ExecContext
	}
	_, err := exec(ctx, fmt.Sprintf("INSERT INTO commits VALUES (%d)", n))
	return err
}

func (a *application) handle(msg *message.Message) ([]*message.Message, error) {
	e := a.eventOf(msg.Payload)
	tenant, _ := msg.Context().Value(tenantKey{}).(string)

	n, failed := a.record(call{event: e, seenTenant: tenant})
	switch {
	case !failed:
		return []*message.Message{message.NewMessage(watermill.NewUUID(), []byte(e.name))}, a.commit(msg.Context(), n)
	case *e.fault == declined:
		return nil, middleware.Permanent(errors.New("declined"))
	case *e.fault == throttled:
		return nil, backoff.RetryAfter(int(retryDelay.Seconds()))
	}

	return nil, errors.New("unavailable")
}

func (a *application) handleBatch(_ context.Context, messages []*message.Message) (all []*message.Message, _ error) {
	for _, msg := range messages {
		output, err := a.handle(msg)
		if err != nil {
			return nil, err
		}
		all = append(all, output...)
	}
	return all, nil
}

func (a *application) onDead(ctx context.Context, dead inbox.Dead) error {
	n, _ := a.record(call{event: a.eventOf(dead.Payload), kind: hookRun})
	return a.commit(ctx, n)
}

func (a *application) Publish(_ string, messages ...*message.Message) error {
	a.locked(func() {
		a.published = append(a.published, messages...)
		a.active = time.Now()
	})
	return nil
}

func (*application) Close() error { return nil }
