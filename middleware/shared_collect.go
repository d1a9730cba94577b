package middleware

import (
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// sharer collects the messages that Watermill hands over, each in a goroutine of its own, and handles what has come.
type sharer struct {
	work         *uow.UnitOfWork
	store        BatchStore
	whole        SharedStore // the same if it stages the rows of a transaction at once, else nil
	cfg          SharedConfig
	next         message.HandlerFunc // the handler, whose output is staged
	alone        message.HandlerFunc // the same in a transaction of its own
	inbox        *inboxMiddleware    // counts and logs as for messages that are handled by themselves
	failedBefore failedBefore

	queue   // its mutex also guards the fields below
	leaders map[*leader]bool
	pace    time.Duration // what the quickest message of a transaction takes
	rest    time.Time     // until then nothing is shared

	driver driverFit
}

// driverFit knows whether the connections keep those apart who share a transaction.
type driverFit struct{ asked, unfit atomic.Bool }

// fits asks the driver once.
func (s *sharer) fits(m *member) bool {
	if s.driver.asked.Load() {
		return !s.driver.unfit.Load()
	}
	mixes, err := s.work.MixesRows(m.ctx)
	unguarded, err2 := s.work.Unguarded(m.ctx)
	if err != nil || err2 != nil {
		return false // not now: the database is away
	}
	unfit := mixes || unguarded
	s.driver.unfit.Store(unfit)
	if s.driver.asked.Swap(true) {
		return !unfit
	}
	fields := watermill.LogFields{"consumer": m.key.Consumer}
	switch {
	case mixes:
		s.cfg.Inbox.Logger.Info("WARNING: messages share no transaction, because this database driver would give one of them rows that another has left open. Use lib/pq v1.12.3 or newer, or pgx", fields)
	case unguarded:
		s.cfg.Inbox.Logger.Info("WARNING: messages share no transaction, because nothing guards these connections: after a deadlock that one of them ignores, the work of the others would be lost. Open the pool by mysqluow.Open", fields)
	}
	return !unfit
}

// leader is a goroutine that handles what waits.
type leader struct {
	since time.Time // when it began what it is at
	taken int       // messages that it has
}

// patience is how long a message waits for its transaction, and a leader may be at one before another takes the lead.
const patience = time.Second

func (s *sharer) handle(msg *message.Message) ([]*message.Message, error) {
	m := &member{msg: msg, ctx: msg.Context(), key: keyOf(msg, s.cfg.Inbox)}
	if m.key.Validate() != nil || !s.join(m) {
		return s.single(m)
	}
	var v answer
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case v = <-m.answer:
	case <-late.C:
		if s.leave(m) {
			return s.single(m)
		}
		v = <-m.answer
	case <-m.ctx.Done():
		if s.leave(m) {
			return nil, s.cfg.UnitOfWork.expired(msg, "while the message waited for its transaction", m.ctx.Err())
		}
		v = <-m.answer
	}
	if v != nil {
		defer close(v)
	}
	m.settle()
	if v != nil {
		return s.single(m)
	}
	return m.produced, nil
}

// settle does what the handler has asked for after its commit: here, where it harms and delays nobody else.
func (m *member) settle() {
	if m.loan == nil {
		return
	}
	settled := false
	defer func() {
		if !settled { // it panicked: the next try must find what was delivered
			m.asDelivered.Restore(m.msg)
		}
	}()
	m.loan.Settle(true)
	settled = true
	if len(m.produced) == 0 { // else a publisher may heed it
		m.cancel()
	}
}

// single handles a message in a transaction of its own.
func (s *sharer) single(m *member) ([]*message.Message, error) {
	failed := true
	defer func() { s.failedBefore.note(m.key.MessageID, failed) }()
	produced, err := s.alone(m.msg)
	failed = err != nil && (!inbox.Transient(err) || m.ctx.Err() != nil || errors.Is(err, errNacked)) // see batcher.handle
	return produced, err
}

// join puts a message in line, unless it has to be handled by itself.
func (s *sharer) join(m *member) bool {
	if s.driver.unfit.Load() || s.failedBefore.has(m.key.MessageID) || delivery.In(m.ctx).IsRetry() {
		return false
	}
	m.asDelivered, m.answer = delivery.Capture(m.msg), make(chan answer, 1)
	if s.cfg.Order != nil {
		m.place = s.cfg.Order(m.msg)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.rest) {
		return false
	}
	most, share := s.split(1)
	enough, led := len(s.leaders) >= most, s.led(now)
	if enough && !led {
		return false
	}
	s.waiting = append(s.waiting, m)
	if !enough && (!led || len(s.waiting) >= share) {
		l := &leader{since: now}
		s.leaders[l] = true
		go s.lead(l)
	}
	return true
}

// led reports whether a leader will soon take what waits: one that has been at something for long may be at it for longer.
func (s *sharer) led(now time.Time) bool {
	for l := range s.leaders {
		if now.Sub(l.since) < patience {
			return true
		}
	}
	return false
}

const (
	// fewLeaders are enough where handlers take computing time: with one, client and server would wait for one another.
	fewLeaders = 3
	// manyLeaders are for handlers that wait, as they do for a database that is not on the same machine.
	manyLeaders = 16
	// waits is what a handler takes that does little but wait: more than a few statements on the same machine.
	waits = 300 * time.Microsecond
)

// split says how many transactions there may be at a time, and how many messages each takes, when there are more to come.
func (s *sharer) split(more int) (transactions, messages int) {
	if s.pace < waits {
		return fewLeaders, s.cfg.MaxMessages
	}
	transactions = int(min(s.pace/(waits/fewLeaders), manyLeaders))
	all := len(s.waiting) + more
	for l := range s.leaders {
		all += l.taken
	}
	return transactions, min(s.cfg.MaxMessages, (all+transactions-1)/transactions)
}

// lead handles what waits until nothing does. What comes meanwhile shares the next transaction.
func (s *sharer) lead(l *leader) {
	for {
		runtime.Gosched() // goroutines that Watermill has started already may join
		switch members := s.take(l); len(members) {
		case 0:
			return
		case 1:
			<-members[0].release()
		default:
			if s.fits(members[0]) {
				members = s.together(members)
			}
			for _, m := range members {
				m.release() // beside what comes next, as without this middleware
			}
		}
	}
}

// take removes the messages from the line that came first, in their order, all of one consumer. Without any the leader's time is over.
func (s *sharer) take(l *leader) (taken []*member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.taken = 0
	if len(s.waiting) == 0 {
		delete(s.leaders, l)
		return nil
	}
	s.sort()
	_, share := s.split(0)
	consumer := s.waiting[0].key.Consumer
	s.waiting = slices.DeleteFunc(s.waiting, func(m *member) bool {
		if len(taken) == share || m.key.Consumer != consumer {
			return false
		}
		taken = append(taken, m)
		return true
	})
	if l.since, l.taken = time.Now(), len(taken); l.taken == 1 {
		s.pace -= s.pace / 16 // nobody measures it: forget it by and by, or a slow hour would keep messages apart for ever
	}
	return taken
}

// restFor is how much longer than a transaction took in vain messages have their own, so that sharing costs no more than a twentieth of
// the time where it wins nothing.
const restFor = 20

// maxRest bounds that.
const maxRest = time.Minute

func (s *sharer) pause(lost time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rest = time.Now().Add(min(restFor*lost, maxRest))
}

// learn notes what the quickest handler of a transaction took. The others may have waited for a processor.
func (s *sharer) learn(quickest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pace = (3*s.pace + quickest) / 4
}
