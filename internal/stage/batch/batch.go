package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Func is a batch handler. It mirrors middleware.BatchFunc, which states its contract.
type Func func(ctx context.Context, messages []*message.Message) ([]*message.Message, error)

// Store is an inbox store that can insert several rows in one call. It mirrors middleware.BatchStore.
type Store interface {
	inboxkey.Store
	dedupapi.Sealed
}

// Config mirrors middleware.BatchConfig, which documents the fields.
type Config struct {
	MaxMessages int
	Wait        time.Duration
	Order       func(*message.Message) uint64
	Inbox       inboxkey.Config
	UnitOfWork  single.TxConfig
	Outbox      single.Stager
}

// DefaultMaxMessages is the default for [Config.MaxMessages] and [SharedConfig.MaxMessages].
const DefaultMaxMessages = 100

const maxMessages = 1000

// Validate returns all configuration errors, joined.
func (c Config) Validate() error {
	var errs []error
	if c.MaxMessages < 0 || c.MaxMessages > maxMessages {
		errs = append(errs, fmt.Errorf("batch: MaxMessages must be between 1 and %d, got %d; use 0 for the default", maxMessages, c.MaxMessages))
	}
	if c.Wait < 0 {
		errs = append(errs, fmt.Errorf("batch: Wait must not be negative, got %s; use 0 for no wait", c.Wait))
	}
	return errors.Join(errs...)
}

// New returns a handler that collects messages and passes them to fn, with one transaction per batch. It contains
// the transaction, inbox and outbox stages. If store is nil, messages are not deduplicated. middleware.Batch
// states the guarantees.
//
// fn identifies the messages that have failed with an error of type E.
func New[E Errors](work *uow.UnitOfWork, store Store, cfg Config, fn Func) message.HandlerFunc {
	cfg.MaxMessages = min(cfg.MaxMessages, maxMessages)
	cfg.Wait = max(cfg.Wait, 0)

	if err := cfg.Validate(); err != nil {
		return func(*message.Message) ([]*message.Message, error) { return nil, err }
	}

	cfg.MaxMessages = cmp.Or(cfg.MaxMessages, DefaultMaxMessages)
	setDefaults(&cfg.Inbox, &cfg.UnitOfWork)

	b := &batcher[E]{
		work:        work,
		tx:          single.NewTransactions(work, cfg.UnitOfWork),
		cfg:         cfg,
		fn:          markingForeignErrors[E](work, fn),
		inbox:       single.NewInboxRows(store, cfg.Inbox, selfCommitLines),
		stopWaiting: make(chan struct{}, 1),
	}
	b.onEmptied = b.stopWaitingForMore // the leader stops waiting if all queued messages are canceled

	// A message in a separate transaction passes the ordinary middlewares, as a batch of one.
	alone := func(msg *message.Message) ([]*message.Message, error) {
		produced, err := b.callHandler(msg.Context(), []*message.Message{msg})
		// For a batch of one, replace a BatchError with the message's own error. Do not do so if
		// the BatchError is wrapped, because that would drop a wrapper such as Permanent.
		if batchErr, bare := err.(E); bare && batchErr[0] != nil { //nolint:errorlint // see above
			err = batchErr[0] // the log and the dead row describe this message, not a batch
		}

		// The handler's error counts as an attempt even if it resembles a transient error of the library. The
		// exception is a nack, which [batcher.callHandler] has marked as an error of the library.
		return produced, pipeline.CountAsAttemptUnlessLibraryError(err)
	}

	if cfg.Outbox != nil {
		alone = single.Outbox(cfg.Outbox)(alone)
	}
	if store != nil {
		b.dedup = dedupapi.Of(store)
		alone = single.Inbox(store, cfg.Inbox)(alone)
	}

	b.alone = alone
	return single.ReportingResult(b.handle)
}

// setDefaults applies the defaults, except that the consumer of tx defaults to that of keys. A transaction of several
// messages is named after the inbox's consumer. If the separate transactions had another name, the pool would count them
// as a second consumer, with its own share of the connections.
func setDefaults(keys *inboxkey.Config, tx *single.TxConfig) {
	keys.SetDefaults()

	if tx.Consumer == nil {
		tx.Consumer = keys.Consumer
	}
	tx.SetDefaults()
}

// batcher collects messages into batches. Watermill delivers each message in a separate goroutine;
// one additional goroutine, the leader, runs the batches.
type batcher[E Errors] struct {
	work        *uow.UnitOfWork
	dedup       dedupapi.Protocol // nil if messages are not deduplicated
	cfg         Config
	fn          Func
	tx          *single.Transactions // runs the separate transactions, and learns from batches how long the handler takes
	alone       message.HandlerFunc  // handles a batch of one through the ordinary middlewares
	inbox       *single.InboxRows    // provides the metrics, logs and commit checks of Inbox
	stopWaiting chan struct{}        // signals the leader to stop waiting for more messages

	failedBefore failure.IDs // the messages that have failed alone, and so stay out of batches

	memberQueue       // its mutex also guards the fields below
	hasLeader         bool
	testBatchComplete <-chan struct{} // set only by package routertest; see waitForMoreInTest
}

// handle queues the message, and waits for the leader's answer. Either a batch has processed or skipped the message, or
// the leader sends it to a separate transaction. handle then runs that transaction, and records in
// b.failedBefore whether its redelivery needs a separate transaction too.
func (b *batcher[E]) handle(msg *message.Message) ([]*message.Message, error) {
	key, err := inboxkey.RecordFinal(msg, b.cfg.Inbox)
	if err != nil {
		return nil, err
	}

	m := &member{
		msg:         msg,
		ctx:         msg.Context(),
		key:         key,
		asDelivered: delivery.Capture(msg),
		answered:    make(chan struct{}),
	}

	// b.tx does not start a handler whose message has spent most of its timeout in the queue. queuedAt lies
	// cfg.Wait ahead, so that the configured wait does not count. Otherwise every redelivery, which waits as long, would
	// be rejected too.
	m.queuedAt = time.Now().Add(b.cfg.Wait)

	if inboxkey.IsSpurious(msg, m.key) {
		return nil, inbox.ErrPhantom
	}

	if b.dedup != nil {
		if err := m.key.Validate(); err != nil {
			return nil, failure.InvalidKey(err)
		}
	}

	b.enqueue(m)
	done, ok := b.awaitAnswer(m)
	if !ok {
		const when = "while the message was queued for a batch handler"
		return nil, b.tx.ReportExpiredBeforeStart(msg, when, m.ctx.Err())
	}
	if done == nil { // a batch has processed, skipped or sent back the message
		return nil, m.result
	}

	// The leader starts no other message until unblockLeader closes done. That normally happens when this function
	// returns. A message that no longer runs, and only waits for its timeout, calls unblockLeader earlier; see
	// [member.UnblockQueue].
	m.unblockLeader = sync.OnceFunc(func() { close(done) })
	defer m.unblockLeader()

	failed := true // remains if the handler panics
	defer func() { b.failedBefore.Update(m.key.MessageID, failed) }()

	produced, err := m.runInSeparateTx(b.tx, b.alone)
	failed = m.needsSeparateTxAfter(err)
	return produced, err
}

// enqueue adds a message to the queue, and starts the leader if it is not running. If the queue now has a full batch,
// enqueue ends the leader's wait for more messages.
//
// A message of a rolled-back batch returns to the leader instead. If it is too late for that, it forms a batch of one,
// because it may have caused the rollback.
func (b *batcher[E]) enqueue(m *member) {
	wasRolledBack := delivery.FromContext(m.ctx).WasRolledBack()
	if wasRolledBack && b.returnToLeader(m) {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	m.failedBefore = wasRolledBack || b.failedBefore.Has(m.key.MessageID)
	if b.cfg.Order != nil {
		m.position = b.cfg.Order(m.msg)
	}

	b.waiting = append(b.waiting, m)
	if step := testhook.In[testhook.Step](m.ctx); step != nil {
		b.testBatchComplete = step.Batched()
	}

	if len(b.waiting) >= b.cfg.MaxMessages {
		b.stopWaitingForMore()
	}

	if !b.hasLeader {
		b.hasLeader = true
		go b.runLeader()
	}
}

// stopWaitingForMore ends the leader's wait in waitForMore. It does not block, because one pending signal is enough.
func (b *batcher[E]) stopWaitingForMore() {
	select {
	case b.stopWaiting <- struct{}{}:
	default:
	}
}

// runLeader is the leader's goroutine. It handles batches until the queue is empty; enqueue then starts a new leader.
func (b *batcher[E]) runLeader() {
	for !b.resignIfIdle() {
		b.waitForMore()

		// The messages that a batch leaves behind do not wait again.
		for hasLeftovers := true; hasLeftovers; {
			var batch []*member
			batch, hasLeftovers = b.dequeueBatch()
			if batch != nil {
				b.handleBatch(batch)
			}
		}
	}
}

// resignIfIdle clears b.hasLeader if the queue is empty, and reports whether it did. The leader must then exit, because
// the next call of enqueue starts another. Both steps share the lock, so a message that arrives later gets its full wait.
func (b *batcher[E]) resignIfIdle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	if len(b.waiting) > 0 {
		return false
	}

	b.hasLeader = false
	return true
}

// waitForMore gives an incomplete batch up to cfg.Wait to fill. The wait ends early if the queue has a full batch or
// becomes empty, or at shutdown.
func (b *batcher[E]) waitForMore() {
	runtime.Gosched() // let the goroutines that Watermill has already started join
	if b.waitForMoreInTest() || b.cfg.Wait == 0 {
		return
	}

	b.mu.Lock()
	n := len(b.waiting)
	select {
	case <-b.stopWaiting: // discard an earlier signal, because n shows whether its reason still holds
	default:
	}
	b.mu.Unlock()

	if n == 0 || n >= b.cfg.MaxMessages {
		return
	}

	timeutil.Sleep(context.Background(), b.cfg.Wait, b.stopWaiting, b.cfg.UnitOfWork.Closing)
}

// dequeueBatch removes the next batch from the queue, in subscription order. A message that has failed
// before forms a batch of one, so that it cannot roll back other messages. more reports whether
// messages remain in the queue. The batch is nil if every queued message has been canceled.
func (b *batcher[E]) dequeueBatch() (batch []*member, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if len(b.waiting) == 0 {
		return nil, false
	}

	b.sortByPosition()
	n := min(len(b.waiting), b.cfg.MaxMessages)
	firstFailed := slices.IndexFunc(b.waiting[:n], func(m *member) bool { return m.failedBefore })
	if firstFailed >= 0 {
		n = max(1, firstFailed) // the batch ends before that message, or consists of it alone
	}

	batch = slices.Clone(b.waiting[:n])
	b.waiting = slices.Delete(b.waiting, 0, n)
	return batch, len(b.waiting) > 0
}

// waitForMoreInTest waits until routertest has delivered all messages of the next batch. It returns
// false immediately in production.
func (b *batcher[E]) waitForMoreInTest() bool {
	b.mu.Lock()
	complete := b.testBatchComplete
	b.mu.Unlock()

	if complete == nil {
		return false
	}

	<-complete
	return true
}

// selfCommitLines report a batch handler that has committed the transaction itself.
var selfCommitLines = single.SelfCommitLines{Succeeded: logBatchCommitted, Failed: logBatchCommittedAndFailed}
