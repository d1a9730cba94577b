package middleware

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// SharedStore is a [BatchStore] that keeps handlers from committing a transaction in which others have yet to run. With any other one
// the rows are staged one by one, each before its handler.
type SharedStore interface {
	BatchStore
	// TryBeginShared is as TryBeginBatch. Until end is called every commit of the transaction fails. Where the database cannot do that the
	// error is errors.ErrUnsupported, and nothing has been written. A store that embeds another one has the method from there, which
	// knows nothing of what the outer one changes, so it is not called.
	TryBeginShared(ctx context.Context, keys []inbox.Key) (outcomes []inbox.Outcome, end func(context.Context) error, err error)
}

// maxRounds is how many transactions may fail because of single messages before all are handled by themselves.
const maxRounds = 4

// together handles the messages in one transaction, and returns those that have to be handled by themselves. When one fails the others
// are handled together once more.
func (s *sharer) together(members []*member) (left []*member) {
	began := time.Now()
	for round := 1; len(members) > 1; round++ {
		t := &sharedTx{sharer: s, members: members}
		err := isolated(t.attempt)
		if err == nil || t.committed { // by a handler that has failed then, if there is an error
			return append(left, t.settle()...)
		}
		for _, m := range t.ran {
			m.cancel()
		}
		for _, m := range members {
			m.asDelivered.Restore(m.msg)
			m.produced, m.loan = nil, nil
		}
		if round == maxRounds || len(t.failed) == 0 {
			if s.work.Class(err) == dialect.LockTimeout {
				t.logRolledBack("Messages that shared a transaction are handled by themselves: another delivery has one of them", err)
				return append(left, members...)
			}
			t.logRolledBack("Messages that shared a transaction are handled by themselves for a while, which is slower", err)
			s.pause(time.Since(began))
			return append(left, members...)
		}
		t.logRolledBack("A message has failed in a transaction that it shared; it is handled by itself, and the others again", err)
		members = slices.DeleteFunc(slices.Clone(members), func(m *member) bool {
			// Another copy of it would fail as well.
			failed := slices.ContainsFunc(t.failed, func(f *member) bool { return f.key.MessageID == m.key.MessageID })
			if failed {
				left = append(left, m)
			}
			return failed
		})
	}
	return append(left, members...)
}

// sharedTx is one transaction that messages share.
type sharedTx struct {
	*sharer
	members   []*member
	outcomes  []inbox.Outcome // one a member
	apart     bool            // rows are staged one by one
	ran       []*member       // whose handlers have run
	failed    []*member       // whose handler has failed, or has yet to return
	err       error           // of that handler
	committed bool
	began     time.Time
	quickest  time.Duration
}

// attempt runs the transaction, and the handlers' rollback hooks unless it commits.
func (t *sharedTx) attempt(err *error) {
	defer func() {
		for _, m := range t.ran {
			if !t.committed {
				defer m.loan.Settle(false) // in reverse order, even if a hook panics
			}
		}
	}()
	if *err = t.transact(); *err != nil {
		*err = readable(*err)
	}
}

// transact lives as long as the context of its first message.
func (t *sharedTx) transact() error {
	first := t.members[0]
	err := t.work.Do(uow.Detach(first.ctx), func(ctx context.Context) error {
		_ = t.work.AfterEnd(ctx, func(committed bool) { t.committed = committed })
		t.began = t.inbox.metrics.Now(ctx)
		end, err := t.stage(ctx)
		if err != nil {
			return err
		}
		t.began = t.inbox.metrics.Stage.Since(ctx, t.began, first.key.Consumer)
		for i, m := range t.members {
			if t.apart {
				err = t.begin(ctx, i)
			}
			switch {
			case errors.Is(err, uow.ErrEnded): // by the handler before: what became of it is asked for at the end
				return nil
			case err != nil:
				return err
			case t.outcomes[i] != inbox.Fresh:
				continue
			}
			if err = t.run(ctx, m); err != nil {
				return err
			}
		}
		for _, m := range t.ran {
			if err := m.ctx.Err(); err != nil { // while others were being handled
				t.failed = []*member{m}
				return err
			}
		}
		if len(t.ran) > 0 {
			t.learn(t.quickest)
		}
		return end(ctx)
	})
	switch {
	case err == nil, t.committed:
	case dialect.Aborted(err): // a statement of one of the last two has failed, and it went on as if it had not
		t.failed = t.ran[max(0, len(t.ran)-2):]
	case len(t.failed) == 0 && first.ctx.Err() != nil:
		t.failed = t.members[:1]
	}
	return err
}

// stage stages the rows of all messages, or lets each be staged before its handler runs.
func (t *sharedTx) stage(ctx context.Context) (end func(context.Context) error, err error) {
	t.outcomes = make([]inbox.Outcome, len(t.members))
	if t.whole != nil {
		asking, firsts := inbox.WithFirsts(ctx)
		for _, m := range t.members {
			m.firsts = firsts
		}
		outcomes, allow, err := t.whole.TryBeginShared(asking, keysOf(t.members))
		if !errors.Is(err, errors.ErrUnsupported) {
			t.outcomes = outcomes
			return allow, err
		}
	}
	t.apart = true
	for i := range t.outcomes {
		t.outcomes[i] = inbox.InFlight // until its turn comes
	}
	return func(context.Context) error { return nil }, uow.Confirm(ctx, t.ended)
}

// whole gives the store if it stages the rows of a transaction at once by a method of its own: one that embeds another store may have the method
// from there.
func whole(store BatchStore) SharedStore {
	own, ok := store.(SharedStore)
	t := reflect.TypeOf(store)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if !ok || t.Kind() != reflect.Struct {
		return own
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.Anonymous && (f.Type.Implements(sharedStore) || reflect.PointerTo(f.Type).Implements(sharedStore)) {
			return nil
		}
	}
	return own
}

var sharedStore = reflect.TypeFor[SharedStore]()

// begin stages the row of one message.
func (t *sharedTx) begin(ctx context.Context, i int) error {
	m := t.members[i]
	ctx, m.firsts = inbox.WithFirsts(ctx)
	outcome, err := t.store.TryBegin(ctx, m.key)
	if err != nil {
		return err
	}
	if outcome == inbox.InFlight { // the others had better not wait; on some databases the transaction has failed with it
		t.failed = []*member{m}
		return inbox.ErrInFlight
	}
	t.outcomes[i] = outcome
	return nil
}

// ended answers the unit of work when a handler has ended the transaction itself, as that of [Inbox] does. It was the last one that ran.
func (t *sharedTx) ended(ctx context.Context) (committed bool, err error) {
	if len(t.ran) == 0 {
		return false, nil
	}
	keys := keysOf(t.ran)
	if committed, err = t.inbox.rowsExist(ctx, keys); committed {
		t.inbox.logEnded(ctx, t.err, keys[len(keys)-1])
	}
	return committed, err
}

// slow is how long a handler may take while others wait for the commit. By itself it has all the time that it needs.
const slow = 5 * time.Second

var errSlow = fmt.Errorf("the handler has taken longer than %s while others waited for their common commit", slow)

// run runs the handler of one message. Until it has succeeded it counts as failed.
func (t *sharedTx) run(ctx context.Context, m *member) error {
	t.failed, t.err = []*member{m}, m.ctx.Err()
	if t.err != nil { // before its turn came
		return t.err
	}
	t.err = errUnfinished
	own, cancel := context.WithCancelCause(m.ctx)
	m.cancel = func() { cancel(nil) }
	timer := time.AfterFunc(slow, func() { cancel(errSlow) })
	defer timer.Stop()
	own, m.loan = uow.Lend(own, ctx)
	t.ran = append(t.ran, m)
	m.msg.SetContext(own)
	defer func() {
		_ = m.loan.End() // once more, where the handler has not returned
		m.msg.SetContext(m.ctx)
		if t.err != nil {
			t.inbox.metrics.Failed.Add(m.ctx, 1, m.key.Consumer)
		}
	}()
	start := time.Now()
	produced, err := t.next(m.msg)
	if took := time.Since(start); len(t.ran) == 1 || took < t.quickest {
		t.quickest = took
	}
	if !timer.Stop() {
		cancel(errSlow) // it may be about to
	}
	if t.err = unlessNacked(m.msg, err); t.err == nil {
		t.err = own.Err()
	}
	if t.err == nil {
		t.err = t.store.Complete(own, m.key)
	}
	if left := m.loan.End(); t.err == nil {
		t.err = left
	}
	t.began = t.inbox.metrics.Handler.Since(m.ctx, t.began, m.key.Consumer)
	if t.err == nil {
		m.produced, t.failed = produced, nil
	} else if cause := context.Cause(own); errors.Is(cause, errSlow) {
		t.err = errors.Join(cause, t.err)
	}
	return t.err
}

// settle tells the messages of a transaction that is committed. Those whose handler has not run, or has failed after it had committed, and
// those that another delivery holds are left to be handled by themselves.
func (t *sharedTx) settle() (left []*member) {
	metrics := t.inbox.metrics
	metrics.Commit.Since(t.members[0].ctx, t.began, t.members[0].key.Consumer)
	for i, m := range t.members {
		switch {
		case t.outcomes[i] == inbox.InFlight, slices.Contains(t.failed, m):
			m.asDelivered.Restore(m.msg)
			left = append(left, m)
			continue
		case t.outcomes[i] == inbox.Duplicate:
			skip(m.msg, metrics, m.key, m.firsts, t.cfg.Inbox.Logger)
		default:
			metrics.Handled.Add(m.ctx, 1, m.key.Consumer)
		}
		m.answer <- nil
	}
	return left
}

// logRolledBack says why a transaction was rolled back.
func (t *sharedTx) logRolledBack(text string, err error) {
	fields := watermill.LogFields{
		"consumer": t.members[0].key.Consumer, "messages": len(t.members), "cause": inbox.Clean(err.Error(), shortErrorLength),
	}
	var ids []string
	for _, m := range t.failed {
		ids = append(ids, m.key.MessageID)
	}
	if len(ids) > 0 {
		fields["message_uuid"] = strings.Join(ids, ", ")
	}
	t.cfg.Inbox.Logger.Info(text, fields)
}
