package middleware

import (
	"context"
	"runtime"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// batcher collects the messages that Watermill hands over one by one, each in a goroutine of its
// own, and lets one goroutine at a time handle what has come.
type batcher struct {
	work  *uow.UnitOfWork
	store BatchStore
	cfg   BatchConfig
	fn    BatchFunc
	alone message.HandlerFunc // the ordinary middlewares, around a batch of one
	inbox *inboxMiddleware    // counts, logs and judges for a batch as for single messages
	full  chan struct{}       // says that there is nothing to wait for

	failedBefore failedBefore

	queue   // its mutex also guards leading
	leading bool
}

func (b *batcher) handle(msg *message.Message) ([]*message.Message, error) {
	m := &member{msg: msg, ctx: msg.Context(), key: keyOf(msg, b.cfg.Inbox), asDelivered: delivery.Capture(msg), answer: make(chan answer, 1)}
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
			return nil, b.cfg.UnitOfWork.expired(msg, "while the message waited for its batch", m.ctx.Err())
		}
		v = <-m.answer
	}
	if v == nil {
		return nil, nil
	}
	defer close(v)
	failed := true
	defer func() { b.failedBefore.note(m.key.MessageID, failed) }()
	produced, err := b.alone(msg)
	// One message that outlasts a time-out of the application's ends it for its whole batch. Which one it
	// was shows when they come again, each by itself.
	failed = err != nil && (!inbox.Transient(err) || m.ctx.Err() != nil)
	return produced, err
}

// join puts a message in line, and starts a leader unless there is one.
func (b *batcher) join(m *member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m.failedBefore = b.failedBefore.has(m.key.MessageID)
	if b.cfg.Order != nil {
		m.place = b.cfg.Order(m.msg)
	}
	b.waiting = append(b.waiting, m)
	if len(b.waiting) >= b.cfg.MaxMessages {
		b.enough()
	}
	if !b.leading {
		b.leading = true
		go b.lead()
	}
}

// enough tells a leader that there is nothing to wait for.
func (b *batcher) enough() {
	select {
	case b.full <- struct{}{}:
	default:
	}
}

// lead handles batch after batch until nothing waits.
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

// gather lets messages that are on their way join.
func (b *batcher) gather() {
	runtime.Gosched() // goroutines that Watermill has started already
	if b.cfg.Wait == 0 {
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

// take removes the next batch from the line: the messages that came first, in their order. A
// message that has failed by itself is a batch of its own, so that it breaks no more of them.
// Without any the leader's time is over. It reports whether others had to stay behind.
func (b *batcher) take() (batch []*member, behind bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-b.full: // said of the messages that are taken now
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
