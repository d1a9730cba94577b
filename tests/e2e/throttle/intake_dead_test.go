//go:build extended

package throttle

import (
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

func TestB18_DeathBehindAnIntakeFreesTheIDAndKey(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShopWithoutHook(s)
		tenants := 0
		p.intake("billing", router.SubscriberConfig{}, func(e *outboxstore.Envelope) error {
			tenants++ // only the intake can recognize a key
			e.Tenant = strconv.Itoa(tenants)
			return nil
		})

		for name, kill := range map[string]func(...*message.Message){
			"permanent": func(list ...*message.Message) { p.fail(errDeclined, "billing", list...) },
			"attempts": func(list ...*message.Message) {
				p.fail(errUnavailable, "billing", list...)
				p.failure = errUnavailable
				require.ErrorIs(t, p.Advance(time.Minute), errUnavailable)
				p.failure = nil
			},
			"bulk": func(list ...*message.Message) {
				p.fail(errUnavailable, "billing", list...)
				require.Equal(t, len(list), p.giveUpAll())
			},
			"single": func(list ...*message.Message) {
				for _, msg := range list {
					p.fail(errUnavailable, "billing", msg)
					require.Equal(t, 1, p.giveUpAll())
				}
			},
		} {
			payment := func(id, key string) *message.Message { return order(name+id, name, key) }
			before := len(s.started())
			kill(payment("1", "x"), payment("2", "y"), payment("3", "z"))
			require.NoError(t, p.Deliver("billing", payment("4", "x"), payment("2", "y")))
			require.Equal(t, 1, p.replayAll(), name)

			require.NoError(t, p.Deliver("billing", payment("5", "z"), payment("1", "x")))
			require.Equal(t, []string{name + "4", name + "2", name + "3"}, s.started()[before:])
			require.Zero(t, p.replayAll())
		}
	})
}

func TestB18_KeyOfADeadMessageOutlivesTheRetention(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShopWithoutHook(s)
		p.intake("billing", router.SubscriberConfig{}, setTenant)
		p.fail(errDeclined, "billing", order("1", "", "x"), order("2", "", "x"))

		require.NoError(t, p.Deliver("billing", order("3", "", "x")))
		testutil.EventuallyNoError(t, "the purge of the intake's inbox row", func() error {
			if _, err := s.inbox.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, 100); err != nil {
				return err
			}
			if left := s.count("inbox_messages WHERE consumer = 'billing'"); left != 0 {
				return fmt.Errorf("%d rows are left", left)
			}
			return nil
		}, testutil.Showing(s.log.String))

		require.Zero(t, p.replayAll())
		require.Zero(t, s.count("inbox_messages WHERE consumer = 'billing'"), "a skipped replay reserves nothing")
		require.Equal(t, []string{"3"}, s.started())
	})
}

func TestB18_SkippedDuplicateDoesNotKeepTheKeyOfADeadMessage(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		p := newShop(s)
		p.intake("billing", cfg, nil)
		posted := envelopes("", "", "posted", 1)
		posted[0].IdempotencyKey = "x"
		s.accept(posted)

		p.fail(errUnavailable, "billing", order("posted0", "", "x"))
		require.Equal(t, 1, p.giveUpAll())

		require.NoError(t, p.Deliver("billing", order("2", "", "x")))
		require.Equal(t, []string{"2"}, s.started())
	})
}

func TestB18_DeadHookCommitsOnceAcrossBothNames(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		rejection := error(nil)
		p.intake("billing", router.SubscriberConfig{}, func(e *outboxstore.Envelope) error {
			e.Tenant = "free"
			e.Message.UUID = "billing/" + e.Message.UUID
			return rejection
		})
		reject := func(msg *message.Message) {
			rejection = errDeclined
			require.ErrorIs(t, p.Deliver("billing", msg), errDeclined)
			rejection = nil
		}

		// A duplicate is skipped while its original is dead, and would not get as far as the hook.
		rejectAndDiscard := func(msg *message.Message) {
			reject(msg)
			dead := p.Dead()
			_, err := p.inbox.DiscardDead(t.Context(), dead[len(dead)-1].Seq)
			require.NoError(t, err)
		}

		reject(order("1", "", "x"))
		require.Equal(t, 1, p.replayAll())
		p.failure = errUnavailable
		require.ErrorIs(t, p.Advance(0), errUnavailable)
		rejectAndDiscard(order("resent", "", "w"))
		require.ErrorIs(t, p.Deliver("billing", order("resent", "", "w")), errUnavailable)
		testutil.EventuallyNoError(t, "the purge of the hook's inbox row", func() error {
			if _, err := s.inbox.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, 100); err != nil {
				return err
			}
			if left := s.count("inbox_messages WHERE consumer = '(dead hook)/billing'"); left != 0 {
				return fmt.Errorf("%d rows are left", left)
			}
			return nil
		}, testutil.Showing(s.log.String))
		require.ErrorIs(t, p.Advance(time.Minute), errUnavailable)
		require.Len(t, p.refunds, 2, "after a replay or a resend, and a purge")

		rejectAndDiscard(order("2", "", "y"))
		p.fail(errDeclined, "billing", order("3", "", "y"))
		require.Len(t, p.refunds, 3, "first in the intake")

		p.fail(errDeclined, "billing", order("4", "", "z"))
		reject(order("5", "", "z"))
		require.Len(t, p.refunds, 4, "first in the target")
		require.Len(t, p.Dead(), 5)
	})
}

func TestB18_DeathDoesNotRestoreTheFailuresOfTheIntake(t *testing.T) {
	p := newShop(newSite(t, dialect.SQLite))
	rejection := errUnavailable
	p.intake("billing", router.SubscriberConfig{}, func(*outboxstore.Envelope) error { return rejection })
	require.ErrorIs(t, p.Deliver("billing", order("1", "", "x")), errUnavailable)

	rejection = nil
	p.failure = errDeclined
	require.ErrorIs(t, p.Advance(time.Minute), errDeclined)

	failing, err := p.inbox.Failing(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Empty(t, failing)
}

type publishFunc func(*message.Message) error

func (f publishFunc) Publish(_ string, messages ...*message.Message) error { return f(messages[0]) }
func (publishFunc) Close() error                                           { return nil }

// The requeued message reaches an intake before its original is dead.
func TestB18_ImmediateRequeueFromTheDeadLetterTopicRuns(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, watermill.NopLogger{})
		var requeues atomic.Int32
		requeue := publishFunc(func(msg *message.Message) error {
			requeues.Add(1)
			msg, topic := msg.Copy(), msg.Metadata[wmmiddleware.PoisonedTopicKey]
			switch msg.UUID {
			case "renamed":
				msg.UUID = "new"
			case "moved":
				topic = "redrive"
			}

			return broker.Publish(topic, msg)
		})

		cfg.Ordered = router.Off
		cfg.IdempotencyKey = func(msg *message.Message) (string, string) { return "", string(msg.Payload) }

		intake := throttle.Intake(s.inbox, consumer, func(e *outboxstore.Envelope) error {
			e.Message.UUID = "billing/" + e.Message.UUID
			e.Topic = "other"
			return nil
		})

		retry := router.Retry{Pauses: []time.Duration{50 * time.Millisecond}}
		s.serve(router.Config{DeadLetter: router.DeadLetter{Topic: "poison", Publisher: requeue}, Retry: retry}, func(r *router.Router) {
			r.AddConsumerHandler("billing", "payments", router.Configure(broker, cfg), intake)
			r.AddConsumerHandler("redrive", "redrive", router.Configure(broker, cfg), intake)
			r.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, oneAtATime), func(msg *message.Message) error {
				if msg.Metadata[wmmiddleware.PoisonedTopicKey] == "" {
					return errUnavailable
				}
				return s.record(msg)
			})
		})

		for i, id := range []string{"same", "renamed", "moved"} {
			require.NoError(t, broker.Publish("payments", message.NewMessage(id, []byte(id))))
			s.awaitStarts(i + 1)
		}

		require.Equal(t, []string{"billing/same", "billing/new", "billing/moved"}, s.started())
		require.EqualValues(t, 3, requeues.Load())
		require.Zero(t, s.replayAll())
	})
}

func TestB18_FailedPublishToTheDeadLetterTopicKeepsTheIntakesRecord(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	broker := gochannel.NewGoChannel(gochannel.Config{}, watermill.NopLogger{})
	broken := publishFunc(func(*message.Message) error { return errUnavailable })
	s.serve(router.Config{DeadLetter: router.DeadLetter{Topic: "poison", Publisher: broken}, Retry: router.Retry{Pauses: []time.Duration{time.Hour}}}, func(r *router.Router) {
		r.AddConsumerHandler("billing", "payments", broker, throttle.Intake(s.inbox, consumer, nil))
		r.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, oneAtATime), func(*message.Message) error { return errUnavailable })
	})

	require.NoError(t, broker.Publish("payments", message.NewMessage("1", nil)))
	s.awaitRows(1, "shop_stored WHERE state = 'accepted' AND rejections = 1")
	require.Equal(t, 1, s.count("inbox_messages WHERE consumer = 'billing'"))
}

func TestB18_EachMessageOfADeliveryRunsItsDeadHook(t *testing.T) {
	p := newShop(newSite(t, dialect.SQLite))
	item := func(suffix string) message.NoPublishHandlerFunc {
		return throttle.Intake(p.inbox, consumer, func(e *outboxstore.Envelope) error {
			e.Message.UUID += suffix
			return setTenant(e)
		})
	}

	p.Router.AddConsumerHandler("billing", "billing", router.Configure(p.Subscriber, byMetadata(router.SubscriberConfig{})), func(msg *message.Message) error {
		return errors.Join(item("a")(msg), item("b")(msg))
	})

	p.fail(errDeclined, "billing", order("1", "", "x"))
	require.Len(t, p.refunds, 2)
	require.Equal(t, "x", p.refunds[0].IdempotencyKey)

	require.NoError(t, p.Deliver("billing", order("1", "", "x")))
	require.Empty(t, p.started(), "both messages are compensated")

	_, err := p.inbox.ReplayDead(t.Context(), p.Dead()[0].Seq)
	require.NoError(t, err)
	require.Equal(t, 1, p.replayAll())

	require.NoError(t, p.Deliver("billing", order("2", "", "x")))
	require.Equal(t, []string{"1a", "1b"}, p.started())
}

func TestB18_RedeliveryOfAnErasedMessageLeavesNoDigest(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		p.intake("billing", router.SubscriberConfig{}, nil)
		p.fail(errDeclined, "billing", order("1", "", ""))
		_, err := s.inbox.Erase(t.Context(), inboxstore.Erasure{MessageID: "1"})
		require.NoError(t, err)

		require.NoError(t, p.Deliver("billing", order("1", "", ""), withPayload(order("1", "", ""), "other")))

		require.Empty(t, p.started())
		require.Empty(t, p.Dead())
		require.Zero(t, s.count("inbox_messages WHERE digest IS NOT NULL"))
	})
}

func TestB18_RedeliveryOfAnErasedDeadMessageLeavesItsKeyFree(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		p.intake("billing", router.SubscriberConfig{}, setTenant)
		p.fail(errDeclined, "billing", order("1", "", "x"))
		_, err := s.inbox.Erase(t.Context(), inboxstore.Erasure{MessageID: "1"})
		require.NoError(t, err)
		require.NoError(t, p.Deliver("billing", order("1", "", "x"), order("2", "", "x")))
		require.Equal(t, []string{"2"}, s.started())
	})
}
