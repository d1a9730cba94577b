//go:build extended

package control_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// These tests send exact duplicates that are easily mistaken for different messages.

// rewriteKey stands for a middleware that decrypts the idempotency key.
func rewriteKey(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		msg.Metadata.Set("key", "plain "+msg.Metadata.Get("key"))
		return next(msg)
	}
}

// awaitFinalStates waits until each message with the shared ID is processed or dead.
func (c *reuseConsumer) awaitFinalStates() {
	testutil.EventuallyEqual(c.t, "the unfinished messages", 0, func() int {
		found, err := c.inbox.Find(c.t.Context(), inbox.Lookup{Consumer: "billing", MessageID: "17"})
		require.NoError(c.t, err)

		isFinal := func(f inbox.Finding) bool { return f.State == inbox.StateHandled || f.State == inbox.StateDead }
		return len(slices.DeleteFunc(found, isFinal))
	})
}

func TestRedeliveryOfAReplayedInvalidIDIsADuplicate(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		deliver := func() {
			msg := message.NewMessage(strings.Repeat("x", inbox.MaxID+1), []byte("{}"))
			c.source <- msg
			testutil.Receive(t, "the message's ack", msg.Acked())
		}

		c.restart()
		deliver()
		c.replayAll(1)

		deliver()

		require.Empty(t, c.dead())
	})
}

// The router that is paused has not yet seen that the middleware changes keys.
func TestPausedDuplicateWithARewrittenKeyIsNoConflict(t *testing.T) {
	onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
		c.middlewares = append(c.middlewares, rewriteKey)
		c.restart()
		c.deliver(placedOrder)
		c.pause()

		c.deliver(placedOrder, otherOrders[0])
		_, err := c.inbox.Resume(t.Context(), "billing")
		require.NoError(t, err)
		testutil.EventuallyEqual(t, "the dead letters", 1, func() int { return len(c.dead()) })
		c.awaitFinalStates()

		require.Len(t, c.handled(), 1)
		require.Equal(t, otherOrders[:1], c.dead())
	})
}

func TestReplayOfADeadLetterWithAProvisionalKey(t *testing.T) {
	otherTenant := placedOrder
	otherTenant.tenant = "shop-2"

	for name, test := range map[string]struct {
		processed sameID
		isBulk    bool
		wantDead  []sameID
	}{
		"its redelivery is processed":   {processed: placedOrder},
		"with several numbers":          {processed: placedOrder, isBulk: true},
		"another tenant's is processed": {processed: otherTenant, wantDead: []sameID{placedOrder}},
	} {
		t.Run(name, func(t *testing.T) {
			onReuseConsumers(t, func(t *testing.T, c *reuseConsumer) {
				var hasRejected atomic.Bool
				rejectFirst := func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						if !hasRejected.Swap(true) {
							return nil, middleware.Permanent(errors.New("rejected"))
						}
						return next(msg)
					}
				}
				c.middlewares = append(c.middlewares, rejectFirst, rewriteKey)
				c.restart()
				c.deliver(placedOrder)
				c.deliver(test.processed)

				seqs := []int64{c.deadRows()[0].Seq}
				if test.isBulk { // several numbers take other statements
					seqs = append(seqs, seqs[0]+1000)
				}
				changed, err := c.operator.ReplayDead(t.Context(), seqs...)
				require.NoError(t, err)
				require.Equal(t, 1, changed.Changed)
				c.awaitFinalStates()

				require.Len(t, c.handled(), 1)
				require.Equal(t, test.wantDead, c.dead())
			})
		})
	}
}
