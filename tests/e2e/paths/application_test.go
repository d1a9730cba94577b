//go:build extended

package paths_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	consumer = "billing"
	topic    = "payments"
	tenant   = "acme"
	// The handler sends an event to each of these topics.
	published, returned = "published", "returned"
	// neighbor is the ID of a healthy message that accompanies "a" if the mode shares transactions.
	neighbor = "neighbor"
)

// An application is the service under test. It charges each payment, and refunds dead payments.
type application struct {
	t          *testing.T
	broker     *broker
	config     router.Config
	subscriber router.SubscriberConfig
	around     []message.HandlerMiddleware // for each delivery of "a"
	outermost  []message.HandlerMiddleware // for every message, and visible to the router
	batchError bool                        // a batch handler reports which message has failed

	eventRenamed atomic.Bool // a cqrs processor ignores "a"

	// On the path "intake", these optional functions run in a unit of work.
	inIntake    func(context.Context) error // called by the intake's function
	afterIntake func(context.Context) error // called by the handler that wraps the intake

	// While providerDown is set, the handler and the dead-letter topic fail, and record nothing.
	providerDown        atomic.Bool
	hookDown, topicDown atomic.Bool
	keyInvalid          atomic.Bool
	outboxTimesOut      atomic.Bool // for the next returned message
	letters             fake.Publisher
	position, active    atomic.Int32
	stalled, proceed    chan struct{}

	mu         sync.Mutex
	actions    map[string][]action // by message ID
	runs, seen []string
	rolledBack map[*delivery.Delivery]*visit
	rendezvous *rendezvous
	evidence   evidence
}

// idOf returns the ID by which the story knows a message.
func idOf(msg *message.Message) string { return msg.Metadata.Get("id") }

// evidence shows which path and mode "a" took after it was released.
type evidence struct {
	fromBroker   []bool               // for each delivery
	transactions map[string][]*sql.Tx // for each call of the handler, by message ID
}

// A visit is one try of a message. After the rollback of a shared transaction or a batch, it continues with another pass
// through the middlewares, and so calls the handler again.
type visit struct {
	*replica
	action func() action
	around message.HandlerMiddleware // may be nil
}

func visitIn(ctx context.Context) *visit {
	v, _ := ctx.Value((*visit)(nil)).(*visit)
	return v
}

// A rendezvous delays the next delivery of "a" or its neighbor until the other arrives, so that they can share a transaction.
type rendezvous struct {
	timeout time.Duration
	arrived atomic.Int32
	both    chan struct{}
}

func (r *rendezvous) before(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if r.arrived.Add(1) == 2 {
			close(r.both)
		}
		select {
		case <-r.both:
		case <-time.After(r.timeout): // the other message may be canceled
		}
		return next(msg)
	}
}

func (a *application) middleware(p *replica) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if a.providerDown.Load() {
				return next(msg)
			}

			a.active.Add(1)
			defer a.active.Add(-1)

			d := delivery.FromContext(msg.Context())
			v, next := a.admit(p, d, idOf(msg), next)
			msg.SetContext(context.WithValue(msg.Context(), (*visit)(nil), v))

			produced, err := next(msg)
			if d.IsEndingPass() {
				a.mu.Lock()
				defer a.mu.Unlock()
				a.rolledBack[d] = v
			}
			return produced, err
		}
	}
}

// admit begins or continues a visit, and wraps next as the story requires.
func (a *application) admit(p *replica, d *delivery.Delivery, id string, next message.HandlerFunc) (*visit, message.HandlerFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.rendezvous != nil && (id == "a" || id == neighbor) {
		next = a.rendezvous.before(next)
	}

	v := a.rolledBack[d]
	delete(a.rolledBack, d)
	if v == nil {
		v = a.newVisit(p, id)
	}

	if v.around != nil {
		next = v.around(next)
	}
	return v, next
}

// newVisit records a delivery. The caller holds a.mu.
func (a *application) newVisit(p *replica, id string) *visit {
	v := &visit{replica: p, action: sync.OnceValue(func() action { return a.nextAction(id) })}
	if id != "a" {
		return v
	}

	a.evidence.fromBroker = append(a.evidence.fromBroker, a.broker.unacked.Load() > 0)
	if len(a.around) > 0 {
		v.around = a.around[0]
		a.around = a.around[1:]
	}
	return v
}

func (a *application) nextAction(id string) (next action) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.runs = append(a.runs, id)
	if len(a.actions[id]) == 0 {
		return succeed
	}

	next = a.actions[id][0]
	a.actions[id] = a.actions[id][1:]
	return next
}

// handle writes and publishes before it acts, so that every failure tests the rollback. Events have new IDs, because the
// outbox would hide a repeated event.
func (a *application) handle(msg *message.Message) ([]*message.Message, error) {
	ctx := msg.Context()
	v := visitIn(ctx)
	if v == nil {
		return nil, errUnavailable
	}
	if !a.broker.newUUIDs && msg.UUID != idOf(msg) {
		a.see("%s has the UUID %q", idOf(msg), msg.UUID)
	}

	act := v.action()
	tx := a.recordTransaction(msg)
	event := func() *message.Message {
		return message.NewMessageWithContext(ctx, watermill.NewUUID(), []byte(idOf(msg)))
	}

	if tx != nil {
		if err := a.write(ctx, "effect", idOf(msg)); err != nil {
			return nil, err
		}
	}

	if err := v.outbox.Publisher().Publish(published, event()); err != nil {
		return nil, err
	}

	c := &call{application: a, visit: v, msg: msg, tx: tx, output: event()}
	err := act(c)
	if tx == nil && err == nil { // a remote call
		err = v.inbox.UnitOfWork().Do(a.t.Context(), func(ctx context.Context) error {
			return a.write(ctx, "effect", idOf(msg))
		})
	}

	return message.Messages{c.output}, err
}

func (a *application) handleBatch(_ context.Context, messages []*message.Message) (output []*message.Message, _ error) {
	for _, msg := range messages { // a failure keeps the later messages from running
		a.recordTransaction(msg)
	}

	for i, msg := range messages {
		events, err := a.handle(msg)
		if err != nil && a.batchError {
			return output, middleware.BatchError{i: err}
		}
		if err != nil {
			return nil, err
		}

		output = append(output, events...)
	}

	return output, nil
}

func (a *application) recordTransaction(msg *message.Message) *sql.Tx {
	tx, _ := uow.Tx[*sql.Tx](msg.Context())
	a.mu.Lock()
	defer a.mu.Unlock()
	a.evidence.transactions[idOf(msg)] = append(a.evidence.transactions[idOf(msg)], tx)
	return tx
}

// refund is the dead hook. It writes before it fails, so that a failure tests the rollback.
func (a *application) refund(ctx context.Context, dead inbox.Dead) error {
	if err := a.write(ctx, "hook", dead.MessageID); err != nil {
		return err
	}

	if a.hookDown.Load() {
		return errUnavailable
	}
	return nil
}

// write adds an entry to the ledger, in the context's transaction.
func (a *application) write(ctx context.Context, kind, id string) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}

	_, err = tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO ledger VALUES (%d, '%s', '%s')", a.position.Add(1), kind, id))
	return err
}

// see adds an observation to the outcome.
func (a *application) see(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen = append(a.seen, fmt.Sprintf(format, args...))
}

// script sets the actions for the next deliveries of a message.
func (a *application) script(id string, actions ...action) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.actions[id] = actions
}

// stall starts the scenario's running step, and waits until that step lets it proceed or ctx is canceled.
func (a *application) stall(ctx context.Context) error {
	a.markStalled()

	select {
	case <-a.proceed:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (a *application) markStalled() {
	select {
	case a.stalled <- struct{}{}:
	default:
	}
}

// A call is a run of the handler.
type call struct {
	*application
	*visit
	msg, output *message.Message
	tx          *sql.Tx // nil in leased mode
}

// An action decides the result of a call.
type action func(*call) error

var (
	errUnavailable = errors.New("the provider is unavailable")

	succeed = returns(nil)
	fail    = returns(errUnavailable)
	decline = returns(middleware.Permanent(errors.New("the card is declined")))
)

func returns(err error) action { return func(*call) error { return err } }

// stallThen stalls, even if the context is canceled, and then acts.
func stallThen(act action) action {
	return func(c *call) error {
		_ = c.stall(context.Background())
		return act(c)
	}
}

func stallUnlessCanceled(c *call) error { return c.stall(c.msg.Context()) }
