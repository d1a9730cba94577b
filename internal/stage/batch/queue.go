package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
)

// memberQueue holds the messages of a batch handler or of [Shared] that wait for a transaction.
type memberQueue struct {
	mu        sync.Mutex
	waiting   []*member
	returning map[*delivery.Delivery]*pendingReturn // see rerunMiddlewares
	onEmptied func()                                // Batch only: ends the leader's wait for more messages; called under mu if remove empties the queue
}

// remove removes a message from the queue. It returns false if the message has already been taken
// from the queue for a transaction.
func (q *memberQueue) remove(m *member) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	i := slices.Index(q.waiting, m)
	if i < 0 {
		return false
	}

	q.waiting = slices.Delete(q.waiting, i, i+1)
	if len(q.waiting) == 0 && q.onEmptied != nil {
		q.onEmptied()
	}

	return true
}

// sortByPosition orders the queued messages by their position in the subscription. The caller holds q.mu.
func (q *memberQueue) sortByPosition() {
	slices.SortStableFunc(q.waiting, func(x, y *member) int { return cmp.Compare(x.position, y.position) })
}

// member is a message in a queue. The goroutine that delivers it waits for an [answer] from the leader, which is
// the goroutine that runs a transaction for several members.
type member struct {
	msg           *message.Message
	ctx           context.Context // as delivered
	key           inbox.Key
	asDelivered   delivery.Snapshot // restores the message after a rollback
	position      uint64            // in the subscription; 0 without an Order function
	answered      chan struct{}     // closed once answer is set
	answer        answer
	queuedAt      time.Time // when the wait for a transaction began
	unblockLeader func()    // Batch only: closes the answer early, so that the leader continues; idempotent
	failedBefore  bool      // Batch only; see failure.IDs
	hasUsedCtx    bool      // a handler has run with the values of ctx; see rerunMiddlewares
	result        error     // what the delivery returns after sendFinished

	// Shared only.
	loan     uowapi.Loan             // the message's use of the shared transaction; nil after a rollback
	cancel   context.CancelCauseFunc // cancels the message's context in that transaction
	produced []*message.Message      // for Watermill to publish
	firsts   *delivery.Firsts        // why a duplicate is skipped
}

// QueuedAt implements [single.Queued].
func (m *member) QueuedAt() time.Time { return m.queuedAt }

// UnblockQueue implements [single.Queued]. Only the leader of a batch needs that.
func (m *member) UnblockQueue() {
	if m.unblockLeader != nil {
		m.unblockLeader()
	}
}

// runInSeparateTx runs next for the message in one of the transactions of tx.
func (m *member) runInSeparateTx(tx *single.Transactions, next message.HandlerFunc) ([]*message.Message, error) {
	// A shared transaction may have replaced the message's context. Use the context of its delivery, both for this
	// transaction and afterward.
	defer m.msg.SetContext(m.ctx)
	m.msg.SetContext(m.ctx)

	// The handler may have acked the message in a shared transaction.
	return single.RunUnacked(m.msg, func(msg *message.Message) ([]*message.Message, error) {
		return tx.Run(msg, m, next)
	})
}

// answer tells the goroutine of a queued message what to do next. A nil answer means that the
// message was processed or skipped together with others. Otherwise the goroutine must handle the
// message in a separate transaction, and then close the channel.
type answer chan struct{}

// sendToSeparateTx tells the goroutine that is waiting with the queued message to handle it in a separate transaction.
// That goroutine closes the returned channel when the leader may continue.
func (m *member) sendToSeparateTx() answer {
	done := make(answer)
	m.sendAnswer(done)
	return done
}

// sendFinished tells the waiting goroutine that a transaction has processed or skipped its message, or
// that it must return m.result.
func (m *member) sendFinished() { m.sendAnswer(nil) }

func (m *member) sendAnswer(a answer) {
	m.answer = a
	close(m.answered)
}

// awaitAnswer waits for the answer to m. It returns false if m is canceled while it is still queued.
func (q *memberQueue) awaitAnswer(m *member) (_ answer, ok bool) {
	select {
	case <-m.answered:
	case <-m.ctx.Done():
		if q.remove(m) {
			return nil, false
		}
		<-m.answered // a transaction already has the message, and may still commit it
	}

	return m.answer, true
}

func keysOf(members []*member) []inbox.Key {
	keys := make([]inbox.Key, len(members))
	for i, m := range members {
		keys[i] = m.key
	}
	return keys
}

func contextsOf(members []*member) []context.Context {
	contexts := make([]context.Context, len(members))
	for i, m := range members {
		contexts[i] = m.ctx
	}
	return contexts
}

// restoreMessages undoes all changes to the messages.
func restoreMessages(members []*member) {
	for _, m := range members {
		m.asDelivered.Restore(m.msg)
	}
}

// callInNewGoroutine runs transaction in a new goroutine and waits for it, so that a panic or runtime.Goexit
// in a handler cannot end the calling goroutine, which serves the whole queue. It returns the error
// that transaction stored in *result, or an error for the panic if it stored none.
func callInNewGoroutine(transaction func(result *error)) error {
	err := failure.ErrDidNotReturn
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			p := recover()
			if p != nil && errors.Is(err, failure.ErrDidNotReturn) {
				err = fmt.Errorf("panic: %v", p)
			}
		}()
		transaction(&err)
	}()

	<-done
	return err
}

// runCommitHooks runs the handler's after-commit hooks. It runs in the message's goroutine, so that a slow
// or panicking hook does not affect other messages.
//
// It also cancels the context of the handler's run, unless Watermill must still publish the run's messages. It does
// nothing if the handler has not run in a committed shared transaction.
func (m *member) runCommitHooks() {
	if m.loan == nil {
		return
	}

	hooksReturned := false
	defer func() {
		if !hooksReturned { // a hook panicked, and the retry needs the original message
			m.asDelivered.Restore(m.msg)
		}
	}()

	// Settle runs the hooks that the handler has registered on its share of the transaction.
	const committed = true
	m.loan.Settle(committed)
	hooksReturned = true

	if len(m.produced) == 0 { // otherwise Watermill's publisher may still use the context
		m.cancel(nil)
	}
}

// needsSeparateTxAfter reports whether the redelivery of a message needs a separate transaction after err. A message
// that has failed, was nacked or has timed out would probably roll back other messages again. single.ErrTooLateToStart counts
// as a timeout: the message has waited too long for its handler to start. Other transient errors, such as an outage,
// say nothing about the message.
func (m *member) needsSeparateTxAfter(err error) bool {
	if err == nil || failure.IsIgnored(err) {
		return false
	}
	if !inbox.Transient(err) {
		return true
	}
	return m.ctx.Err() != nil || errors.Is(err, pipeline.ErrNacked) || errors.Is(err, single.ErrTooLateToStart)
}
