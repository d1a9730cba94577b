package batch

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the queue of [Shared], and decides how many transactions run. A queued message is a [member]. A
// [leader] is a goroutine that takes members from the queue, and runs their handlers in one transaction; see
// shared_transaction.go.

// SharedConfig mirrors middleware.SharedConfig, which documents the fields.
type SharedConfig struct {
	MaxMessages int
	Order       func(*message.Message) uint64
	Inbox       inboxkey.Config
	UnitOfWork  single.TxConfig
	Outbox      single.Stager
}

// Validate returns all configuration errors, joined.
func (c SharedConfig) Validate() (err error) {
	if c.MaxMessages < 0 || c.MaxMessages > maxMessages {
		err = fmt.Errorf("shared: MaxMessages must be between 1 and %d, got %d; use 0 for the default", maxMessages, c.MaxMessages)
	}
	if c.UnitOfWork.Joiner != nil {
		err = errors.Join(err, errors.New("shared: UnitOfWork.Joiner must be nil, because Shared begins one transaction for several messages and cannot join the subscriber's; remove it, or replace Shared with the UnitOfWork, Inbox and Outbox middlewares"))
	}
	return err
}

// Shared returns the stage that runs an ordinary handler for several messages in one transaction. It replaces the
// transaction, inbox and outbox stages. middleware.Shared states the guarantees, and when a message gets a
// separate transaction instead.
func Shared(work *uow.UnitOfWork, store Store, cfg SharedConfig) message.HandlerMiddleware {
	if err := cfg.Validate(); err != nil {
		return func(message.HandlerFunc) message.HandlerFunc {
			return func(*message.Message) ([]*message.Message, error) { return nil, err }
		}
	}

	cfg.MaxMessages = cmp.Or(cfg.MaxMessages, DefaultMaxMessages)
	setDefaults(&cfg.Inbox, &cfg.UnitOfWork)

	return func(next message.HandlerFunc) message.HandlerFunc {
		next = failure.CountAsAttempts(next)
		withOutbox := next
		if cfg.Outbox != nil {
			withOutbox = single.Outbox(cfg.Outbox)(next)
		}
		if store == nil {
			return single.UnitOfWork(work, cfg.UnitOfWork)(withOutbox)
		}

		tx := single.NewTransactions(work, cfg.UnitOfWork)
		alone := single.Inbox(store, cfg.Inbox)(withOutbox)

		// Only inbox rows show which messages of a shared transaction were committed, and inboxstore.Disabled writes none.
		protocol := dedupapi.Of(store)
		isDisabled := protocol.UnitOfWork() == nil
		if isDisabled || cfg.MaxMessages == 1 {
			return tx.Wrap(alone)
		}

		s := &sharedStage{
			work:      work,
			store:     store,
			dedup:     protocol,
			isWrapped: protocol.Unwrapped() != store,
			cfg:       cfg,
			next:      next,
			tx:        tx,
			alone:     alone,
			leaders:   map[*leader]bool{},
			inbox:     single.NewInboxRows(store, cfg.Inbox, single.HandlerSelfCommitLines),
		}

		return single.ReportingResult(s.handle)
	}
}

// sharedStage queues messages and handles several of them in each transaction. Watermill delivers each
// message in a separate goroutine, which waits for the result.
type sharedStage struct {
	work         *uow.UnitOfWork
	store        Store
	dedup        dedupapi.Protocol
	isWrapped    bool // store is an application's wrapper, which may override TryBegin
	cfg          SharedConfig
	next         message.HandlerFunc  // the handler
	alone        message.HandlerFunc  // next with the inbox and outbox stages, for a separate transaction
	inbox        *single.InboxRows    // provides the metrics, logs and commit checks of Inbox
	tx           *single.Transactions // runs the separate transactions, and learns how long the handler takes
	failedBefore failure.IDs          // these messages get separate transactions, so that they do not roll back others again

	memberQueue    // its mutex also guards the fields below
	leaders        map[*leader]bool
	queueWaitTimer *time.Timer   // calls separateLongWaiting; not nil while messages are queued
	handlerTime    time.Duration // moving average of the fastest handler run per transaction
	suspendedUntil time.Time     // sharing is suspended until this time
	hasHandlerTime bool          // handlerTime has received its first value
	poolTxLimit    int           // the pool's limit on handler transactions; 0 if it is unlimited or not yet known

	// Until unbufferedOutputUntil, the messages that a handler returns are inserted after each run, instead of together
	// before the commit. suspendOutputBuffering sets it.
	unbufferedOutputUntil time.Time

	driverSafety atomic.Int32 // driverUnchecked, driverSafe or driverUnsafe; needs no mutex
}

// These states say whether the database driver is safe for shared transactions.
const (
	driverUnchecked int32 = iota
	driverSafe
	driverUnsafe
)

// verifyDriverOnce reports whether the driver is safe for shared transactions. The check queries the database with the
// context of m. verifyDriverOnce caches the first result without an error, and warns once if the driver is unsafe.
func (s *sharedStage) verifyDriverOnce(m *member) bool {
	if state := s.driverSafety.Load(); state != driverUnchecked {
		return state == driverSafe
	}

	// There are two hazards. With a driver that mixes rows, a result set that one handler leaves open corrupts the
	// next handler's results. An unguarded MySQL pool keeps running statements after a deadlock has rolled back the
	// transaction, so a handler that ignored the deadlock would lose the writes of the other messages.
	mixes, mixesErr := backend.Of(s.work).MixesRows(m.ctx)
	unguarded, unguardedErr := backend.Of(s.work).Unguarded(m.ctx)
	if mixesErr != nil || unguardedErr != nil {
		return false // the database is unavailable, so check again next time
	}

	if !mixes && !unguarded {
		s.driverSafety.Store(driverSafe)
		return true
	}

	// Several leaders can get here concurrently, and only the first logs the warning.
	if previous := s.driverSafety.Swap(driverUnsafe); previous != driverUnchecked {
		return false
	}

	fields := watermill.LogFields{"consumer": m.key.Consumer}
	if mixes {
		logSharedDriverUnsafe.Log(s.cfg.Inbox.Logger, fields)
	} else {
		logSharedUnguarded.Log(s.cfg.Inbox.Logger, fields)
	}

	return false
}

// leader is a goroutine that takes messages from the queue and handles them.
type leader struct {
	txStartedAt time.Time // when its current transaction started
	txSize      int       // number of messages in that transaction
}

// maxQueueWait is how long a message waits in the queue for a shared transaction before it gets a
// separate one. A shared transaction that has run for this long is considered stalled.
const maxQueueWait = time.Second

// handle queues the message, and waits until a leader has processed it in a shared transaction or has sent it to a
// separate transaction, which handle then runs.
func (s *sharedStage) handle(msg *message.Message) ([]*message.Message, error) {
	m, enqueued := s.identifyAndEnqueue(msg)
	if !enqueued {
		return s.handleSeparately(m)
	}

	// If ok is false, the message was canceled in the queue. Otherwise done is nil, or a channel that tells a waiting
	// leader when the separate transaction has ended.
	done, ok := s.awaitAnswer(m)
	if !ok {
		const when = "while the message was queued for a shared transaction"
		return nil, s.tx.ReportExpiredBeforeStart(msg, when, m.ctx.Err())
	}
	if done == nil { // a shared transaction has processed, skipped or sent back the message
		m.runCommitHooks()
		return m.produced, m.result
	}

	defer close(done)
	m.runCommitHooks() // the handler may have committed the shared transaction before it failed
	return s.handleSeparately(m)
}

// identifyAndEnqueue identifies a message, and queues it unless it needs a separate transaction.
func (s *sharedStage) identifyAndEnqueue(msg *message.Message) (_ *member, enqueued bool) {
	// This is the deepest call on the message's small stack, which has no room for the frame of inboxkey.RecordFinal.
	key, err := s.cfg.Inbox.Functions().Key(msg)
	m := &member{msg: msg, ctx: msg.Context(), key: key, queuedAt: time.Now()}
	if err != nil || key.Validate() != nil {
		return m, false // Inbox rejects the message in the separate transaction
	}
	return m, s.enqueue(m)
}

// handleSeparately handles a message in a separate transaction, and remembers whether its redelivery needs one too.
func (s *sharedStage) handleSeparately(m *member) ([]*message.Message, error) {
	failed := true // remains if the handler panics
	defer func() { s.failedBefore.Update(m.key.MessageID, failed) }()

	produced, err := m.runInSeparateTx(s.tx, s.alone)
	failed = m.needsSeparateTxAfter(err)
	return produced, err
}

// enqueue adds a message to the queue, and starts another leader if the queue needs one. It returns false if the
// message needs a separate transaction.
func (s *sharedStage) enqueue(m *member) bool {
	if s.driverSafety.Load() == driverUnsafe {
		return false
	}

	m.asDelivered = delivery.Capture(m.msg) // a rollback restores this state, which undoes the handler's changes to msg
	m.answered = make(chan struct{})

	// Only the leader of the rolled-back transaction knows whether this message has caused the rollback.
	d := delivery.FromContext(m.ctx)
	if d.WasRolledBack() {
		return s.returnToLeader(m)
	}

	// A message that has failed before is likely to fail again, which would roll back the other messages.
	if s.failedBefore.Has(m.key.MessageID) || d.IsRetry() || d.MustRun() {
		return false
	}

	if s.cfg.Order != nil {
		m.position = s.cfg.Order(m.msg)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	if now.Before(s.suspendedUntil) {
		return false
	}

	const arriving = 1
	maxLeaders, txSize := s.planTransactions(arriving)
	mayAddLeader := len(s.leaders) < maxLeaders
	hasActiveLeader := s.hasActiveLeader(now)
	if !mayAddLeader && !hasActiveLeader { // all transactions are stalled
		return false
	}

	s.waiting = append(s.waiting, m)
	if s.queueWaitTimer == nil {
		s.queueWaitTimer = time.AfterFunc(maxQueueWait, s.separateLongWaiting)
	}

	// The queued messages normally wait for an active leader, so that they share a commit. Another leader starts if
	// they fill a transaction, or if no leader will take them soon.
	needsLeader := !hasActiveLeader || len(s.waiting) >= txSize
	if mayAddLeader && needsLeader {
		l := &leader{txStartedAt: now}
		s.leaders[l] = true
		go s.runLeader(l)
	}

	return true
}

// separateLongWaiting gives a separate transaction to each message that has been queued for maxQueueWait. It then sets
// queueWaitTimer for the oldest remaining message, if there is one.
func (s *sharedStage) separateLongWaiting() {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	shortestLeft := maxQueueWait
	s.waiting = slices.DeleteFunc(s.waiting, func(m *member) bool {
		left := maxQueueWait - now.Sub(m.queuedAt)
		if left > 0 {
			shortestLeft = min(shortestLeft, left)
			return false
		}
		m.sendToSeparateTx()
		return true
	})

	s.queueWaitTimer = nil
	if len(s.waiting) > 0 {
		s.queueWaitTimer = time.AfterFunc(shortestLeft, s.separateLongWaiting)
	}
}

// hasActiveLeader reports whether a leader is likely to take the queued messages soon, because it began its
// current transaction less than maxQueueWait ago. The caller holds s.mu.
func (s *sharedStage) hasActiveLeader(now time.Time) bool {
	for l := range s.leaders {
		if now.Sub(l.txStartedAt) < maxQueueWait {
			return true
		}
	}
	return false
}

const (
	// maxLeadersFast is the maximum number of concurrent shared transactions for fast handlers. With
	// only one, the client and the database server would take turns being idle.
	maxLeadersFast = 3
	// maxLeadersIOBound is the maximum number of concurrent shared transactions for I/O-bound handlers,
	// such as those that use a remote database.
	maxLeadersIOBound = 16
	// maxLeadersLargePool replaces maxLeadersIOBound if the pool has a size limit that allows as many. A pool
	// without a limit gives no indication of how many connections the server can spare.
	maxLeadersLargePool = 32
	// timePerLeader is the handler time beyond ioBoundTime that allows each further transaction.
	timePerLeader = 40 * time.Microsecond
	// ioBoundTime is the duration from which a handler counts as I/O-bound. A few
	// statements on a local database take less time.
	ioBoundTime = 300 * time.Microsecond
)

// planTransactions returns how many transactions may run concurrently, and how many messages each should take.
// arriving is the number of messages that are about to be queued. The caller holds s.mu.
//
// A fast handler gets few, large transactions, which saves commits. A slow handler mostly waits for I/O, and the
// handlers of one transaction run in sequence, so its messages are spread evenly over more transactions.
func (s *sharedStage) planTransactions(arriving int) (transactions, messages int) {
	unfinished := len(s.waiting) + arriving
	for l := range s.leaders {
		unfinished += l.txSize
	}

	if s.handlerTime < ioBoundTime {
		return maxLeadersFast, s.cfg.MaxMessages
	}

	limit := min(max(s.poolTxLimit, maxLeadersIOBound), maxLeadersLargePool)
	wanted := maxLeadersFast + int64((s.handlerTime-ioBoundTime)/timePerLeader)
	transactions = int(min(wanted, int64(limit)))

	evenShare := (unfinished + transactions - 1) / transactions // rounded up
	return transactions, min(s.cfg.MaxMessages, evenShare)
}

// runLeader handles queued messages until the queue is empty. Messages that arrive during one
// transaction share the next.
func (s *sharedStage) runLeader(l *leader) {
	for {
		runtime.Gosched() // let the goroutines that Watermill has already started join

		members := s.dequeueGroup(l)
		switch len(members) {
		case 0:
			return
		case 1:
			// The message's own goroutine handles it. The leader waits, so that further messages collect.
			<-members[0].sendToSeparateTx()
		default:
			if s.verifyDriverOnce(members[0]) {
				members = s.handleTogether(members)
			}
			for _, m := range s.rerunMiddlewares(members) {
				m.sendToSeparateTx() // they run concurrently, as they would without Shared
			}
		}
	}
}

// dequeueGroup removes the messages for the next transaction from the queue. They belong to one consumer
// and are in subscription order. If the queue is empty, dequeueGroup unregisters l and returns nil, and the
// goroutine of l must exit. It then also stops queueWaitTimer. Otherwise it records the new transaction in l.
func (s *sharedStage) dequeueGroup(l *leader) (group []*member) {
	s.mu.Lock()
	defer s.mu.Unlock()

	l.txSize = 0 // planTransactions must not count the messages of the finished transaction

	if len(s.waiting) == 0 {
		delete(s.leaders, l)
		if s.queueWaitTimer != nil && s.queueWaitTimer.Stop() { // if it has already fired, separateLongWaiting resets it
			s.queueWaitTimer = nil
		}
		return nil
	}

	s.sortByPosition()

	const arriving = 0
	_, txSize := s.planTransactions(arriving)
	consumer := s.waiting[0].key.Consumer
	s.waiting = slices.DeleteFunc(s.waiting, func(m *member) bool {
		if len(group) == txSize || m.key.Consumer != consumer {
			return false
		}
		group = append(group, m)
		return true
	})

	l.txStartedAt = time.Now()
	l.txSize = len(group)
	if l.txSize == 1 {
		// Lower s.handlerTime, the estimated handler duration. A high estimate leads to one message per
		// transaction, but the duration is measured only in transactions with several messages.
		// Without this decay, one slow period could prevent sharing indefinitely.
		s.handlerTime -= s.handlerTime / 16
	}

	return group
}

// suspensionFactor is a multiplier. After a shared transaction fails as a whole, sharing is suspended for
// suspensionFactor times the time that was lost, up to maxSuspension. This keeps the lost time near 5%.
const suspensionFactor = 20

const maxSuspension = time.Minute

// suspendSharing gives new messages separate transactions for a while, after a shared transaction has failed as a
// whole.
func (s *sharedStage) suspendSharing(wastedTime time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspendedUntil = time.Now().Add(min(suspensionFactor*wastedTime, maxSuspension))
}

// recordHandlerTime updates s.handlerTime, the moving average of the handler's duration, with fastestRun, the fastest
// handler run of a transaction. Slower runs are ignored, because they may include time spent waiting for a CPU. ran is
// false if all messages were duplicates. fastestRun is then 0, which is used only as the average's first value.
//
// It also records poolTxLimit, the pool's current limit on handler transactions, for planTransactions.
func (s *sharedStage) recordHandlerTime(ran bool, fastestRun time.Duration, poolTxLimit int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.hasHandlerTime {
		s.handlerTime = fastestRun
		s.hasHandlerTime = true
	}

	if ran {
		s.handlerTime = (3*s.handlerTime + fastestRun) / 4
	}

	s.poolTxLimit = poolTxLimit
}
