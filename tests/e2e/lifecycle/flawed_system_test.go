//go:build extended

package lifecycle_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const flawedConsumer = "billing"

type flawedConfig struct {
	Chain        bool   // middleware.Chain on a plain Watermill router
	Mode         string // transactional, shared, batch or leased
	Tries        int
	OrderingKey  bool          // all messages have the same one
	Decorator    bool          // the corrected program sets the IDs in a subscriber decorator, instead of MessageID
	CloseTimeout time.Duration // of the router
}

// A flaw is what the first version of the program does with an order.
type flaw string

const (
	noFlaw            flaw = "no flaw"
	changesID         flaw = "a middleware changes the ID"
	fillsID           flaw = "a middleware fills in a missing ID"
	splits            flaw = "a middleware splits the message"
	splitsKeepingID   flaw = "a middleware splits the message, and keeps the ID for the first part"
	ignoresEarlyError flaw = "a middleware ignores the error of a handler that has done nothing"
	ignoresLateError  flaw = "a middleware ignores the error of a handler that has written"
	failsAfterCommit  flaw = "a middleware fails after the commit"
	commitsAndFails   flaw = "the handler commits and then fails"
)

// The handler must make these two writes for each order. A middleware then indexes the order.
const (
	chargeWrite = "charge"
	shipWrite   = "ship"
)

// order is an event. All its messages are identical, and have its name as their payload.
type order struct {
	name                 string
	flaw                 flaw
	viaBroker, viaAccept bool
}

func (o *order) String() string { return fmt.Sprintf("%s (%s)", o.name, o.flaw) }

// uuid returns the UUID that the producer sets.
func (o *order) uuid() string {
	switch o.flaw {
	case changesID:
		return "delivered-" + strings.TrimSuffix(o.name, "-twin")
	case fillsID:
		return ""
	default:
		return o.name
	}
}

func (o *order) message() *message.Message {
	msg := message.NewMessage(o.uuid(), []byte(o.name))
	msg.Metadata = message.Metadata{"id": o.name, "flaw": string(o.flaw)}
	return msg
}

// flawedSystem runs either version of the program. Its state survives restarts.
type flawedSystem struct {
	*system
	cfg    flawedConfig
	orders []*order
	broker *broker
	logger watermill.LoggerAdapter

	serial sync.Mutex // a delivery that meets a lease would wait for seconds
	active atomic.Int32
	hooks  atomic.Int32
	// beforeFailure, if set, runs when a middleware is about to fail after the commit.
	beforeFailure func(*message.Message)

	mu        sync.Mutex
	writes    []string // "ORDER WRITE"; the table effects has the indexes of the committed ones
	committed []string // the writes that do not use that table
	indexed   map[string]bool
}

func newFlawedSystem(cfg flawedConfig, db *database, orders ...*order) *flawedSystem {
	return &flawedSystem{
		system: newSystem(&config{}, db), cfg: cfg, orders: orders, logger: watermill.NopLogger{}, indexed: map[string]bool{},
	}
}

func flawOf(msg *message.Message) flaw { return flaw(msg.Metadata.Get("flaw")) }

// setRealID is the code that the flawed program has in a middleware.
func setRealID(msg *message.Message) { msg.UUID = realID(msg) }

func realID(msg *message.Message) string {
	if msg.UUID == "" || flawOf(msg) == changesID {
		return idOf(msg)
	}
	return msg.UUID
}

// flawedProgram is a version of the program.
type flawedProgram struct {
	*flawedSystem
	corrected bool
}

func (p flawedProgram) has(f flaw, msg *message.Message) bool {
	return !p.corrected && flawOf(msg) == f
}

func (p flawedProgram) middleware(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		p.active.Add(1)
		defer p.active.Add(-1)
		p.serial.Lock()
		defer p.serial.Unlock()

		if !p.corrected || !p.cfg.Decorator {
			setRealID(msg)
		}

		for _, part := range p.split(msg) {
			_, err := next(part)
			if errors.Is(err, errIgnored) {
				return nil, nil
			}
			if err != nil {
				return nil, err
			}
		}

		return nil, p.index(msg)
	}
}

// split returns a message for each write, or only msg if the handler makes both.
func (p flawedProgram) split(msg *message.Message) (parts []*message.Message) {
	if !p.has(splits, msg) && !p.has(splitsKeepingID, msg) {
		return []*message.Message{msg}
	}

	for _, write := range []string{chargeWrite, shipWrite} {
		part := message.NewMessageWithContext(msg.Context(), msg.UUID+"-"+write, msg.Payload)
		part.Metadata = message.Metadata{"id": idOf(msg), "write": write}
		parts = append(parts, part)
	}

	if p.has(splitsKeepingID, msg) {
		parts[0].UUID = msg.UUID
	}

	return parts
}

func (p flawedProgram) index(msg *message.Message) error {
	if p.has(failsAfterCommit, msg) {
		if p.beforeFailure != nil {
			p.beforeFailure(msg)
		}
		return errInjected
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.indexed[idOf(msg)] = true
	return nil
}

func (p flawedProgram) handle(ctx context.Context, msg *message.Message) error {
	if write := msg.Metadata.Get("write"); write != "" {
		return p.write(ctx, msg, write)
	}
	if idOf(msg) == "declined" {
		return middleware.Permanent(errInjected)
	}
	if p.has(ignoresEarlyError, msg) {
		return errIgnored
	}

	if err := p.write(ctx, msg, chargeWrite); err != nil {
		return err
	}

	if p.has(ignoresLateError, msg) {
		return errIgnored
	}
	if p.has(commitsAndFails, msg) {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}
		return errors.Join(tx.Commit(), errInjected)
	}

	return p.write(ctx, msg, shipWrite)
}

func (p flawedProgram) handleMessage(msg *message.Message) error { return p.handle(msg.Context(), msg) }

func (p flawedProgram) handleBatch(ctx context.Context, batch []*message.Message) ([]*message.Message, error) {
	return nil, p.handle(ctx, batch[0])
}

func (s *flawedSystem) write(ctx context.Context, msg *message.Message, write string) error {
	text := idOf(msg) + " " + write
	if s.cfg.Mode == "leased" {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.committed = append(s.committed, text)
		return nil
	}

	s.mu.Lock()
	n := len(s.writes)
	s.writes = append(s.writes, text)
	s.mu.Unlock()

	return writeEffect(ctx, n)
}

func (s *flawedSystem) refund(context.Context, inbox.Dead) error {
	s.hooks.Add(1)
	return nil
}

func (s *flawedSystem) start(corrected bool) error {
	s.broker = newBroker()
	p := flawedProgram{flawedSystem: s, corrected: corrected}

	var messageID func(*message.Message) string
	var decorators []message.SubscriberDecorator
	if corrected && s.cfg.Decorator {
		decorators = append(decorators, message.MessageTransformSubscriberDecorator(setRealID))
	} else if corrected {
		messageID = realID
	}

	if s.cfg.Chain {
		return p.startChain(messageID)
	}
	return p.startRouter(messageID, decorators)
}

// A failure that the library took for an ordinary one would leave a waiting row, which the model does not predict.
var flawedBackoff = []time.Duration{time.Hour}

func (p flawedProgram) startRouter(messageID func(*message.Message) string, decorators []message.SubscriberDecorator) error {
	r, err := router.New(router.Config{
		Inbox: p.inbox, Accepted: p.subscriberConfig(""), OnDead: p.refund, CloseTimeout: p.cfg.CloseTimeout,
		Retry: router.Retry{Tries: p.cfg.Tries, Interval: time.Microsecond, Pauses: flawedBackoff},
	}, p.logger)
	if err != nil {
		return err
	}

	r.AddMiddleware(p.middleware)
	r.AddSubscriberDecorators(decorators...)

	cfg := router.SubscriberConfig{MessageID: messageID, Ordered: router.Off}
	if p.cfg.OrderingKey {
		cfg.OrderingKey = func(*message.Message) string { return chainOrderingKey }
	}

	switch p.cfg.Mode {
	case "shared":
		cfg.Batch = 4
	case "leased":
		cfg.Mode = router.Leased
	}

	source := router.Configure(p.broker, cfg)
	if p.cfg.Mode == "batch" {
		r.AddBatchHandler(flawedConsumer, "orders", source, router.BatchConfig{MaxMessages: 1}, p.handleBatch)
	} else {
		r.AddConsumerHandler(flawedConsumer, "orders", source, p.handleMessage)
	}

	return p.launch(r)
}

func (p flawedProgram) startChain(messageID func(*message.Message) string) error {
	cfg := middleware.ChainConfig{
		MessageID: messageID, Logger: p.logger,
		Inbox: p.inbox, OnDead: p.refund, Application: []message.HandlerMiddleware{p.middleware},
		Retry:  middleware.RetryConfig{Tries: p.cfg.Tries, Interval: time.Microsecond},
		Policy: middleware.RetryPolicy{Pauses: flawedBackoff, Aside: true},

		Consumer: func(*message.Message) string { return flawedConsumer }}
	if p.cfg.OrderingKey {
		cfg.Policy.OrderingKey = chainOrderingKey
	}

	chain, chainErr := middleware.Chain(cfg)
	stored, storedErr := inboxstore.NewSubscriber(p.inbox, p.subscriberConfig(flawedConsumer))
	r, err := message.NewRouter(message.RouterConfig{}, p.logger)
	if err := errors.Join(chainErr, storedErr, err); err != nil {
		return err
	}

	r.AddMiddleware(chain...)
	r.AddConsumerHandler("orders", "orders", p.broker, p.handleMessage)
	r.AddConsumerHandler("orders_stored", "orders", stored, p.handleMessage)

	err = p.launch(r)
	p.stops = append(p.stops, stored.Close) // Watermill's router does not wait for its subscribers to close
	return err
}

func (s *flawedSystem) accept(ctx context.Context, o *order) error {
	envelope := outboxstore.Envelope{Topic: "orders", Message: o.message()}
	if s.cfg.OrderingKey {
		envelope.OrderingKey = chainOrderingKey
	}

	_, err := s.inbox.AcceptOwn(ctx, inboxstore.Envelope{Consumer: flawedConsumer, Envelope: envelope})
	return err
}

// flawedState is what the model predicts. Its lists are sorted.
type flawedState struct {
	Waiting int
	Dead    []string // see flawedRow.String
	Writes  []string
	Indexed []string // the orders whose middleware fails after the commit, once it has succeeded
	Hooks   int
}

// listedRow is a dead row as an operator sees it.
type listedRow struct {
	seq  int64
	text string // see flawedRow.String
}

func (s *flawedSystem) listDead(ctx context.Context) (listed []listedRow, _ error) {
	dead, err := s.inbox.ListDead(ctx, inboxstore.DeadFilter{})
	if err != nil {
		return nil, err
	}

	for _, row := range dead {
		msg := row.Envelope.Message
		cause := causeOf(row.LastError)
		text := describeRow(idOf(msg), formOf(msg.UUID, cause), cause)
		listed = append(listed, listedRow{seq: row.Seq, text: text})
	}

	return listed, nil
}

// causeOf returns the expected text that an error contains, or else the whole error.
func causeOf(lastError string) string {
	for _, cause := range []string{causeChangedID, causeSwallowed, causeAfterCommit, causeSelfCommit} {
		if strings.Contains(lastError, cause) {
			return cause
		}
	}
	return lastError
}

func formOf(rowID, cause string) rowForm {
	switch {
	case strings.HasPrefix(rowID, "reused-"):
		return reusedRow
	case strings.HasPrefix(rowID, "invalid-"):
		return invalidRow
	case !strings.Contains(rowID, "#"):
		return ownRow
	case cause == causeAfterCommit:
		return afterCommitRow
	default:
		return contentRow
	}
}

// observe reads the state in the order in which a delivery changes it.
func (s *flawedSystem) observe(ctx context.Context) (state flawedState, _ error) {
	stored, err := s.inbox.Stored(ctx, flawedConsumer)
	if err != nil {
		return state, err
	}
	if stored.Leased > 0 || s.active.Load() > 0 {
		return state, errors.New("stuck: a delivery does not finish")
	}
	state.Waiting = int(stored.Accepted + stored.Waiting)

	dead, err := s.listDead(ctx)
	if err != nil {
		return state, err
	}
	for _, row := range dead {
		state.Dead = append(state.Dead, row.text)
	}

	var committed []int
	if err := s.db.SelectContext(ctx, &committed, "SELECT run FROM effects"); err != nil {
		return state, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	state.Writes = append(state.Writes, s.committed...)
	for _, n := range committed {
		state.Writes = append(state.Writes, s.writes[n])
	}
	for _, o := range s.orders {
		if o.flaw == failsAfterCommit && s.indexed[o.name] {
			state.Indexed = append(state.Indexed, o.name)
		}
	}

	state.Hooks = int(s.hooks.Load())
	slices.Sort(state.Dead)
	slices.Sort(state.Writes)
	return state, nil
}

func (s *flawedSystem) await(ctx context.Context, want flawedState) error {
	return testutil.Poll("the model's state", func() error {
		got, err := s.observe(ctx)
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(got, want) {
			return fmt.Errorf("\n got %+v\nwant %+v", got, want)
		}
		return nil
	}, testutil.Within(*timeout))
}
