package router_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A5: a handler written for a bare subscriber may call Ack or Nack. The broker receives neither until the
// transaction has committed or rolled back.
func TestA5_HandlerThatAnswersByItself(t *testing.T) {
	for name, answer := range map[string]func(*message.Message) bool{
		"ack":  (*message.Message).Ack,
		"nack": (*message.Message).Nack,
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, withPauses(time.Millisecond))
			in := make(chan *message.Message)
			acked := make(chan bool, 4) // whether the broker had an ack or a nack while the handler ran
			settled := make(chan struct{}, 4)

			runs := 0
			var msg *message.Message
			b.AddHandler("h", "in", fake.Subscriber(in), "out", b.broker,
				func(own *message.Message) ([]*message.Message, error) {
					runs++
					if runs < 3 {
						answer(own)
					}

					select {
					case <-msg.Acked():
						acked <- true
					case <-msg.Nacked():
						acked <- true
					default:
						acked <- false
					}

					go func() { // background work that waits for the ack or nack
						select {
						case <-own.Acked():
						case <-own.Nacked():
						}
						settled <- struct{}{}
					}()

					if runs == 1 {
						return nil, errPlanned
					}

					return []*message.Message{own}, nil // forward the message unchanged
				})

			out, err := b.broker.Subscribe(t.Context(), "out")
			require.NoError(t, err)

			stop := testutil.Run(t, b)
			for runs < 2 || (name == "nack" && runs < 3) {
				msg = message.NewMessage("m", []byte("{}"))
				in <- msg

				select {
				case <-msg.Acked():
				case <-msg.Nacked():
				}

				acknowledged := testutil.Receive(t, "the handler's run", acked)
				assert.False(t, acknowledged, "the broker had its answer before the work was committed")

				testutil.Receive(t, "the handler's background work", settled)
			}

			forwarded := testutil.Receive(t, "a forwarded message", out)
			assert.Equal(t, "m", forwarded.UUID)

			forwarded.Ack()
			stop()

			assert.True(t, b.handled(t, "h", "m"))
		})
	}
}

// A11: an empty message, such as a Kafka tombstone, is real if it does not come from a closed AMQP channel. It is
// handled if MessageID supplies an ID, and stored as dead if not. In both cases the partition continues.
func TestA11_TombstonesDoNotHoldTheirPartition(t *testing.T) {
	for _, named := range []bool{true, false} {
		t.Run(fmt.Sprint("named ", named), func(t *testing.T) {
			b := newBench(t)
			p := fake.NewPartition("", "after")
			p.NoPayload = true
			runs := newRunRecorder(runPlan{last: "after"})

			cfg := router.SubscriberConfig{}
			if named {
				cfg.MessageID = func(msg *message.Message) string { return "offset of " + msg.UUID }
			}

			b.AddConsumerHandler("h", "in", router.Configure(p, cfg), runs.handle)
			stop := testutil.Run(t, b)
			testutil.Receive(t, "the last message's success", runs.done)
			stop()

			dead := b.listDead(t)

			if named {
				assert.Equal(t, []string{"", "after"}, runs.got())
				assert.Empty(t, dead)
				return
			}

			assert.Equal(t, []string{"after"}, runs.got())
			require.Len(t, dead, 1)
			assert.Contains(t, dead[0].LastError, "no ID")
		})
	}
}

// C2: when a handler returns the incoming message, the outbox details in its context are preserved.
func TestC2_MessageThatIsHandedOnKeepsItsDetails(t *testing.T) {
	b := newBench(t, func(c *router.Config) { c.Publisher = nil })
	in := make(chan *message.Message)
	b.AddHandler("h", "in", fake.Subscriber(in), "out", nil, func(msg *message.Message) ([]*message.Message, error) {
		return []*message.Message{msg}, nil
	})

	stop := testutil.Run(t, b)

	msg := message.NewMessage("m", []byte("{}"))
	outboxstore.SetOrderingKey(msg, "customer 7")
	in <- msg
	testutil.Receive(t, "the message's ack", msg.Acked())
	stop()

	rows, err := b.outbox.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	assert.Equal(t, "customer 7", rows[0].Envelope.OrderingKey)
}
