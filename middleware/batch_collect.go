package middleware

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// batcher collects messages into batches. Watermill delivers each message in a separate goroutine;
// one additional goroutine, the leader, runs the batches.
type batcher struct {
	work  *uow.UnitOfWork
	store BatchStore
	cfg   BatchConfig
	fn    BatchFunc
	alone func(*member) ([]*message.Message, error) // handles a batch of one through the ordinary middlewares
	inbox *inboxMiddleware                          // provides the metrics, logs and commit checks of Inbox
	full  chan struct{}                             // signals the leader to stop waiting for more messages

	failedBefore failedBefore
	deadlines    *deadlines // those of alone

	queue    // its mutex also guards the fields below
	leading  bool
	complete <-chan struct{} // set only by package routertest; see gatherInTest
}

func (b *batcher) handle(msg *message.Message) ([]*message.Message, error) {
	m := &member{msg: msg, ctx: msg.Context(), key: keyOf(msg, b.cfg.Inbox), asDelivered: delivery.Capture(msg), answer: make(chan answer, 1)}
	m.queued = time.Now().Add(b.cfg.Wait) // Wait recurs in every delivery, so it must not make a message too late
	if unsent(msg, m.key) {
		return nil, inbox.ErrPhantom
	}
	if b.store != nil {
		if err := m.key.Validate(); err != nil {
			return nil, unusableKey{err}
		}
	}
	b.join(m)
	var v answer
	select {
	case v = <-m.answer:
	case <-m.ctx.Done():
		if b.leave(m) {
			return nil, b.cfg.UnitOfWork.expired(msg, "while the message was queued for a batch handler", m.ctx.Err())
		}
		v = <-m.answer
	}
	if v == nil {
		return nil, nil
	}
	m.yield = sync.OnceFunc(func() { close(v) })
	defer m.yield()
	failed := true
	defer func() { b.failedBefore.note(m.key.MessageID, failed) }()
	produced, err := b.alone(m)
	failed = m.staysSeparate(err)
	return produced, err
}

// join adds a message to the queue, and starts the goroutine that handles batches if it is not
// running.
func (b *batcher) join(m *member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m.failedBefore = b.failedBefore.has(m.key.MessageID)
	if b.cfg.Order != nil {
		m.place = b.cfg.Order(m.msg)
	}
	b.waiting = append(b.waiting, m)
	if step := testStep(m.ctx); step != nil {
		b.complete = step.Batched()
	}
	if len(b.waiting) >= b.cfg.MaxMessages {
		b.enough()
	}
	if !b.leading {
		b.leading = true
		go b.lead()
	}
}

// enough tells the goroutine that is collecting a batch to stop waiting for more messages.
func (b *batcher) enough() {
	select {
	case b.full <- struct{}{}:
	default:
	}
}

// lead handles batches until the queue is empty.
func (b *batcher) lead() {
	for behind := false; ; {
		if !behind {
			b.gather()
		}
		var batch []*member
		if batch, behind = b.take(); batch == nil {
			return
		}
		b.run(batch)
	}
}

// gather gives more messages time to join the next batch.
func (b *batcher) gather() {
	runtime.Gosched() // let the goroutines that Watermill has already started join
	if b.gatherInTest() || b.cfg.Wait == 0 {
		return
	}
	b.mu.Lock()
	n := len(b.waiting)
	b.mu.Unlock()
	if n == 0 || n >= b.cfg.MaxMessages {
		return
	}
	timeutil.Sleep(context.Background(), b.cfg.Wait, b.full, b.cfg.UnitOfWork.Closing)
}

// take removes the next batch from the queue, in subscription order. A message that has failed
// before forms a batch of one, so that it cannot roll back other messages. behind reports whether
// messages remain in the queue. If the queue is empty, take returns nil and the calling goroutine
// must exit.
func (b *batcher) take() (batch []*member, behind bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-b.full: // discard the signal, which refers to the messages taken now
	default:
	}
	if len(b.waiting) == 0 {
		b.leading = false
		return nil, false
	}
	b.sort()
	n := min(len(b.waiting), b.cfg.MaxMessages)
	if i := slices.IndexFunc(b.waiting[:n], func(m *member) bool { return m.failedBefore }); i >= 0 {
		n = max(1, i)
	}
	batch = slices.Clone(b.waiting[:n])
	b.waiting = slices.Delete(b.waiting, 0, n)
	return batch, len(b.waiting) > 0
}
