//go:build extended

package paths_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the steps of which stories consist. Unless its comment says otherwise, a step waits for its consequences.

// otherAccount is an ordering key that differs from that of "a".
const otherAccount = "other"

// payment returns a new message with a separate idempotency key, and the ordering key of "a".
func (c *cell) payment(id string) *message.Message {
	if !slices.Contains(c.ids, id) {
		c.ids = append(c.ids, id)
	}
	return newPayment(id, "account")
}

// twin returns a message with the idempotency key of "a".
func (c *cell) twin() *message.Message { return withMetadata(c.payment("twin"), "key", "key-a") }

// extra returns a message that is not part of the outcome, and must take effect once.
func (c *cell) extra(id, account string) *message.Message {
	c.extras = append(c.extras, id)
	return newPayment(id, account)
}

func newPayment(id, account string) *message.Message {
	msg := message.NewMessage(id, []byte("100"))
	msg.Metadata = message.Metadata{"id": id, "tenant": tenant, "key": "key-" + id, "account": account}
	return msg
}

// withMetadata sets an entry of a message's metadata, and returns the message.
func withMetadata(msg *message.Message, key, value string) *message.Message {
	msg.Metadata.Set(key, value)
	return msg
}

// all combines steps.
func all(steps ...func(*cell)) func(*cell) {
	return func(c *cell) {
		for _, step := range steps {
			step(c)
		}
	}
}

// ordered makes a message's account its ordering key.
func ordered(c *cell) {
	c.subscriber.OrderingKey = func(msg *message.Message) string { return msg.Metadata.Get("account") }
}

// offer sends a message as the path's producer does, and does not wait.
func (c *cell) offer(msg *message.Message) {
	if c.path.accepts {
		c.accept(msg)
	} else {
		c.broker.publish(msg)
	}
}

// accept calls Accept, and does not wait.
func (c *cell) accept(msg *message.Message) {
	envelope := outboxstore.Envelope{
		Topic:          topic,
		Message:        msg.Copy(),
		Tenant:         msg.Metadata.Get("tenant"),
		IdempotencyKey: msg.Metadata.Get("key"),
		OrderingKey:    c.orderingKey(msg),
	}

	results, err := c.inbox.AcceptOwn(c.t.Context(), inboxstore.Envelope{Consumer: consumer, Envelope: envelope})
	require.Len(c.t, results, 1, "%v", err)

	// The duplicate of a canceled message would never run, so its caller must get an error.
	var wantErr error
	if results[0].Envelope.Message.UUID == "a" && c.withdrawn && c.stored("a").State == inbox.StateCanceled {
		wantErr = outboxstore.ErrConflict
	}
	require.ErrorIs(c.t, err, wantErr)
}

func (c *cell) send(messages ...*message.Message) {
	for _, msg := range messages {
		c.offer(msg)
		c.settle()
	}
}

// sendFailing leaves the messages retrying.
func (c *cell) sendFailing(messages ...*message.Message) {
	c.providerDown.Store(true)
	c.send(messages...)
	c.providerDown.Store(false)
}

// sendBothWays sends each message through the broker, and then through Accept.
func (c *cell) sendBothWays(messages ...*message.Message) {
	for _, msg := range messages {
		c.broker.publish(msg)
		c.settle()
		c.accept(msg)
		c.settle()
	}
}

// resend sends duplicates of "a" that match its ID, its key, or both.
func (c *cell) resend() {
	withoutKey := withMetadata(c.payment("a"), "key", "")
	c.sendBothWays(withoutKey, c.a, c.twin())
}

// meanwhile runs fn beside a stalled handler. fn may need the locks of the handler's transaction, so such a handler
// proceeds after a moment.
func (c *cell) meanwhile(fn func()) {
	if !c.mode.leased() {
		time.AfterFunc(moment, c.finish)
	}
	fn()
	time.Sleep(moment) // the handler is slow
}

// pause restarts the replica, because a running replica can take seconds to notice a pause.
func (c *cell) pause() {
	c.stopAll()
	_, err := inboxstore.New(uow.New(c.db.Beginner, c.db.Dialect)).Pause(c.t.Context(), inbox.Pause{Name: consumer})
	require.NoError(c.t, err)
	c.paused = true
	c.start()
}

// resume does not wait.
func (c *cell) resume() {
	_, err := c.inbox.Resume(c.t.Context(), consumer)
	require.NoError(c.t, err)
	c.paused = false
}

// retryNow makes retries due together, and returns their number. It does not wait.
func (c *cell) retryNow(ids ...string) int {
	var rows []int64
	for _, id := range ids {
		if f := c.stored(id); f.At.After(f.Now) {
			rows = append(rows, f.Seq)
		}
	}

	changed, err := c.inbox.RetryNow(c.t.Context(), rows...)
	require.NoError(c.t, err)
	return changed.Changed
}

// retry runs the next attempt of "a".
func (c *cell) retry() {
	c.retryNow("a")
	c.settle()
}

func (c *cell) giveUpAll() { c.settleAfter(c.inbox.GiveUpAll(c.t.Context(), inboxstore.DeadFilter{})) }
func (c *cell) replayAll() {
	c.settleAfter(c.inbox.ReplayAllDead(c.t.Context(), inboxstore.DeadFilter{}))
}
func (c *cell) giveUp() { c.settleAfter(c.inbox.GiveUp(c.t.Context(), c.stored("a").Seq)) }
func (c *cell) replay() { c.settleAfter(c.inbox.ReplayDead(c.t.Context(), c.stored("a").Seq)) }

// settleAfter takes the results of an operator's call, and waits for its consequences.
func (c *cell) settleAfter(_ inboxstore.Changed, err error) {
	require.NoError(c.t, err)
	c.settle()
}

// cancel does not wait.
func (c *cell) cancel() {
	c.withdrawn = true
	result, err := c.inbox.Cancel(c.t.Context(), consumer, "a")
	require.NoError(c.t, err)
	c.see("in time: %t", result.InTime)
}

// erase does not wait.
func (c *cell) erase() {
	c.withdrawn = true
	_, err := c.inbox.Erase(c.t.Context(), inbox.Erasure{MessageID: "a"})
	require.NoError(c.t, err)
}

func (c *cell) find(id string) []inbox.Finding {
	found, err := c.inbox.Find(c.t.Context(), inbox.Lookup{Consumer: consumer, MessageID: id})
	require.NoError(c.t, err)
	return found
}

// stored returns the finding of a message's row, or the zero value.
func (c *cell) stored(id string) inbox.Finding {
	for _, f := range c.find(id) {
		if f.Seq != 0 {
			return f
		}
	}
	return inbox.Finding{}
}

// states returns the field states of an outcome.
func (c *cell) states() string {
	var states []string
	for _, id := range c.ids {
		for _, f := range c.find(id) {
			state := id + " " + f.StateName()
			if id == "a" {
				f.Attempts -= c.path.attempts
			}
			if f.StateName() == "retrying" {
				state += fmt.Sprintf("(%d)", f.Attempts)
			}

			states = append(states, state)
		}
	}

	return strings.Join(states, ", ")
}

// seeStates adds the current states to the observations.
func (c *cell) seeStates() { c.see("%s", c.states()) }

// observations returns the field seen of an outcome with several observations.
func observations(seen ...string) string { return strings.Join(seen, "; ") }

// once completes the outcome of a story in which only "a" takes effect.
func once(details outcome) outcome {
	return outcome{effects: "a", events: "a", states: "a processed"}.but(details)
}

// refunded completes the outcome of a story in which "a" becomes dead.
func refunded(details outcome) outcome {
	return outcome{hooks: "a", states: "a dead"}.but(details)
}
