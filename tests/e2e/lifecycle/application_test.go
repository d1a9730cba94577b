//go:build extended

package lifecycle_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

var errInjected = errors.New("injected failure")

// failure returns an error whose text has data of the message.
func failure(id string) error { return fmt.Errorf("%w of %s", errInjected, marker(id)) }

// transientErrors are errors that a handler can get from its own calls of the library.
var transientErrors = []error{inbox.ErrInFlight, inbox.ErrLeaseLost, inbox.ErrStore, inbox.ErrInterrupted}

// fault makes the next tries of a message fail.
type fault struct {
	kind  string // error, permanent, panic, transient, nack or reject
	tries int    // negative means every try
}

func (f fault) String() string {
	switch {
	case f.kind == "":
		return "no fault"
	case f.tries < 0:
		return f.kind + " always"
	}
	return fmt.Sprintf("%s x%d", f.kind, f.tries)
}

// run is one call of the handler.
type run struct {
	topic, tenant string
	msg           *message.Message
	attempt       int
	tx            *sql.Tx // set if the run sends a receipt
	committed     bool
	nacked        bool
}

type tenantKey struct{}

// application holds the handler and the middleware. Its state survives restarts.
type application struct {
	cfg    config
	active atomic.Int32 // tries in progress
	gate   atomic.Pointer[gate]
	inside atomic.Pointer[message.NoPublishHandlerFunc] // an extra step of the handler
	lease  sync.Mutex
	outbox message.Publisher // for receipts

	mu     sync.Mutex
	faults map[string]fault
	runs   []run

	rejected []string // the IDs that the middleware has rejected

	hookFaults map[string]int
	hooks      []hookRun
}

func (a *application) setFault(id string, f fault) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.faults[id] = f
}

// fails reports whether the message has a fault of this kind, and uses up one of its tries.
func (a *application) fails(msg *message.Message, kind string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	f := a.faults[idOf(msg)]
	if f.kind != kind || f.tries == 0 {
		return false
	}

	a.faults[idOf(msg)] = fault{kind, f.tries - 1}
	if kind == "reject" {
		a.rejected = append(a.rejected, idOf(msg))
	}

	return true
}

func (a *application) rejects(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.faults[id].kind == "reject" && a.faults[id].tries != 0
}

func (a *application) middleware(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		a.active.Add(1)
		defer a.active.Add(-1)

		a.gate.Load().pass("before")
		defer a.gate.Load().pass("after")

		if a.fails(msg, "reject") {
			return nil, failure(idOf(msg))
		}
		if a.cfg.Tenants {
			msg.SetContext(context.WithValue(msg.Context(), tenantKey{}, msg.Metadata.Get("tenant")))
		}

		if a.cfg.Mode == "leased" {
			// A delivery that finds an active lease is held for a fixed 5 s, so leased tries overlap only before and after the lease.
			a.lease.Lock()
			defer a.lease.Unlock()
		}

		return next(msg)
	}
}

// tenantAndKey reads only the delivered message, so that Cancel and Erase also find a waiting message by its results.
func tenantAndKey(msg *message.Message) (tenant, key string) {
	return msg.Metadata.Get("tenant"), body(msg.Payload).key()
}

func (a *application) handler(topic string) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		tenant, _ := msg.Context().Value(tenantKey{}).(string)
		attempt, err := middleware.Attempt(msg.Context())
		if err != nil {
			return nil, err
		}

		a.mu.Lock()
		n := len(a.runs)
		a.runs = append(a.runs, run{topic: topic, tenant: tenant, msg: msg.Copy(), attempt: attempt})
		a.mu.Unlock()

		// A transactional handler writes before it fails, so that a missing rollback shows as an effect.
		if err := a.write(msg.Context(), n); err != nil {
			return nil, err
		}

		receipts, err := a.sendReceipt(msg, n)
		if err != nil {
			return nil, err
		}

		a.gate.Load().pass("inside")
		if step := a.inside.Load(); step != nil {
			if err := (*step)(msg); err != nil {
				return nil, err
			}
		}

		switch {
		case a.fails(msg, "error"):
			return nil, failure(idOf(msg))
		case a.fails(msg, "permanent"):
			return nil, middleware.Permanent(failure(idOf(msg)))
		case a.fails(msg, "panic"):
			panic(failure(idOf(msg)))
		case a.fails(msg, "transient"):
			return nil, fmt.Errorf("%w: %w", failure(idOf(msg)), transientErrors[n%len(transientErrors)])
		case a.fails(msg, "nack"):
			a.mu.Lock()
			defer a.mu.Unlock()
			a.runs[n].nacked = msg.Nack()
			return nil, nil
		}

		if a.cfg.Mode == "leased" {
			a.commit(n)
		}
		if a.cfg.Output {
			return append(receipts, msg), nil
		}

		return nil, nil
	}
}

func (a *application) batchHandler(topic string) middleware.BatchFunc {
	return func(_ context.Context, messages []*message.Message) (all []*message.Message, _ error) {
		for _, msg := range messages {
			output, err := a.handler(topic)(msg)
			if err != nil {
				return nil, err
			}
			all = append(all, output...)
		}
		return all, nil
	}
}

func (a *application) write(ctx context.Context, run int) error {
	if a.cfg.Mode == "leased" {
		return nil
	}
	return writeEffect(ctx, run)
}

// commit marks runs as committed. The number ^n stands for run n of the dead hook.
func (a *application) commit(runs ...int) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, n := range runs {
		if n < 0 {
			a.hooks[^n].committed = true
		} else {
			a.runs[n].committed = true
		}
	}
}
