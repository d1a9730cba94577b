//go:build extended

package outgoing_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const republished = "message_republished"

// A way sends out to the topic "orders" or the consumer "billing", from the handler whose context out has.
type way func(s *service, out *message.Message) ([]*message.Message, error)

var ways = map[string]way{
	"returned": func(_ *service, out *message.Message) ([]*message.Message, error) {
		return message.Messages{out}, nil
	},
	"Publish": func(s *service, out *message.Message) ([]*message.Message, error) {
		return nil, s.outbox.Publisher().Publish("orders", out)
	},
	"Stage": func(s *service, out *message.Message) ([]*message.Message, error) {
		return nil, s.work.Do(out.Context(), func(ctx context.Context) error { return s.outbox.Stage(ctx, "orders", out) })
	},
	"Append": func(s *service, out *message.Message) ([]*message.Message, error) {
		return nil, s.work.Do(out.Context(), func(ctx context.Context) error {
			_, err := s.outbox.Append(ctx, outboxstore.Envelope{Topic: "orders", Message: out})
			return err
		})
	},
	"Accept": func(s *service, out *message.Message) ([]*message.Message, error) {
		return nil, s.work.Do(out.Context(), func(ctx context.Context) error {
			_, err := s.inbox.Accept(ctx, forConsumer("billing", out))
			return err
		})
	},
	"inbox Publish": func(s *service, out *message.Message) ([]*message.Message, error) {
		return nil, s.inboxPublisher(inboxstore.PublisherConfig{Own: true}).Publish("billing", out)
	},
}

func forConsumer(consumer string, msg *message.Message) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: consumer, Envelope: outboxstore.FromMessage("orders", msg)}
}

// copyOf returns a copy of msg with its context.
func copyOf(msg *message.Message) *message.Message {
	copied := msg.Copy()
	copied.SetContext(msg.Context())
	return copied
}

// resending returns a handler that sends a copy of the message "17" to itself.
func (s *service) resending(send way) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if msg.UUID != "17" {
			return nil, nil
		}
		return send(s, copyOf(msg))
	}
}

func TestA10_HandlerCannotSendItsOwnIDToItself(t *testing.T) {
	for name, start := range modes {
		for way, send := range ways {
			t.Run(name+"/"+way, func(t *testing.T) {
				suite.OnSQL(t, func(t *testing.T, s *service) {
					start(s, "orders", s.resending(send))

					s.deliver("16", "17")

					s.requireRefused(republished)
					require.Empty(t, s.outboxIDs())
				})
			})
		}
	}
}

func TestA10_RetryCannotSendItsOwnIDToItself(t *testing.T) {
	for way, send := range ways {
		t.Run(way, func(t *testing.T) {
			suite.OnFakeClock(t, func(t *testing.T, s *service) {
				s.config.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Minute}, Aside: router.On}
				var hasFailed atomic.Bool
				transactional(s, "orders", func(msg *message.Message) ([]*message.Message, error) {
					if !hasFailed.Swap(true) {
						return nil, errDeclined
					}
					return send(s, copyOf(msg))
				})

				s.deliver("17")
				time.Sleep(time.Hour)

				s.requireRefused(republished)
			})
		})
	}
}

func TestA10_HandlerWithoutAnOutboxCannotReturnItsOwnID(t *testing.T) {
	suite.OnFakeClock(t, func(t *testing.T, s *service) {
		s.config.Outbox = nil
		s.config.Publisher = nil
		s.config.AcceptOutputLoss = true
		s.run(func(r *router.Router, subscriber message.Subscriber) {
			r.AddHandler("billing", "orders", subscriber, "orders", fake.Forbidden(t), s.resending(ways["returned"]))
		})

		s.deliver("17")

		s.requireRefused(republished)
	})
}

func TestA10_ChainRejectsAnOwnID(t *testing.T) {
	for way, send := range ways {
		t.Run(way, func(t *testing.T) {
			suite.OnFakeClock(t, func(t *testing.T, s *service) {
				chain, err := middleware.Chain(middleware.ChainConfig{
					Logger: s.log,
					Inbox:  s.inbox,
					Outbox: s.outbox,
					Policy: middleware.RetryPolicy{MaxAttempts: 1},
				})
				require.NoError(t, err)

				r, err := message.NewRouter(message.RouterConfig{}, s.log)
				require.NoError(t, err)
				r.AddMiddleware(chain...)
				r.AddHandler("billing", "orders", s.deliveries, "orders", &fake.Publisher{}, s.resending(send))
				testutil.Run(t, r)

				s.deliver("17")

				s.requireRefused(republished)
			})
		})
	}
}

func TestA10_HandlerCannotSendItsOwnKeyToItself(t *testing.T) {
	for way, send := range ways {
		t.Run(way, func(t *testing.T) {
			suite.OnFakeClock(t, func(t *testing.T, s *service) {
				s.settings.IdempotencyKey = func(msg *message.Message) (tenant, key string) { return "", string(msg.Payload) }
				transactional(s, "orders", func(msg *message.Message) ([]*message.Message, error) {
					again := copyOf(msg)
					again.UUID = "18"
					outboxstore.SetIdempotencyKey(again, "", "placed")
					return send(s, again)
				})

				s.deliver("17")

				s.requireRefused(republished)
			})
		})
	}
}

func TestA10_MessageIDDecidesWhatTheOwnIDIs(t *testing.T) {
	byRound := func(msg *message.Message) string { return "17" + msg.Metadata.Get("round") }

	t.Run("a new UUID with the same ID is rejected", func(t *testing.T) {
		suite.OnFakeClock(t, func(t *testing.T, s *service) {
			s.settings.MessageID = byRound
			transactional(s, "orders", func(*message.Message) ([]*message.Message, error) {
				return message.Messages{message.NewMessage("18", nil)}, nil
			})

			s.deliver("17")

			s.requireRefused(republished)
		})
	})

	t.Run("the same UUID with a new ID is sent", func(t *testing.T) {
		suite.OnFakeClock(t, func(t *testing.T, s *service) {
			s.settings.MessageID = byRound
			transactional(s, "orders", func(msg *message.Message) ([]*message.Message, error) {
				again := msg.Copy()
				again.Metadata.Set("round", "/2")
				return message.Messages{again}, nil
			})

			s.deliver("17")

			require.Equal(t, []string{"17"}, s.outboxIDs())
		})
	})
}

func TestA10_BridgeSendsItsOwnID(t *testing.T) {
	for _, way := range []string{"returned", "Publish", "Stage", "Append"} {
		t.Run(way, func(t *testing.T) {
			suite.OnFakeClock(t, func(t *testing.T, s *service) {
				s.settings.AcceptWarnings = []string{republished}
				transactional(s, "orders", s.resending(ways[way]))

				s.deliver("17")

				require.Equal(t, []string{"17"}, s.outboxIDs())
			})
		})
	}
}

func TestA10_HandlerSendsItsOwnIDElsewhere(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		transactional(s, "billed", func(msg *message.Message) ([]*message.Message, error) {
			_, err := s.inbox.Accept(msg.Context(), forConsumer("shipping", msg.Copy()))
			return message.Messages{msg.Copy()}, err
		})

		s.deliver("17")

		require.Empty(t, s.dead())
		require.Equal(t, []string{"17"}, s.outboxIDs())
	})
}

// A failed message has no inbox row, so its copy runs.
func TestA10_MiddlewareRequeuesAFailedMessage(t *testing.T) {
	suite.OnFakeClock(t, func(t *testing.T, s *service) {
		requeue := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				again := copyOf(msg)
				_, err := next(msg)
				_, appendErr := ways["Append"](s, again)
				if appendErr != nil {
					t.Error(appendErr)
				}
				return nil, err
			}
		}
		s.run(func(r *router.Router, subscriber message.Subscriber) {
			decline := func(*message.Message) error { return errDeclined }
			r.AddConsumerHandler("billing", "orders", subscriber, decline).AddMiddleware(requeue)
		})

		s.deliver("17")

		require.Equal(t, []string{"17"}, s.outboxIDs())
	})
}

func TestA10_HandlerOfTheDurableInboxPublishesItsOwnID(t *testing.T) {
	relay := func(s *service) {
		stored, err := inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
		require.NoError(s.t, err)
		s.run(func(r *router.Router, _ message.Subscriber) {
			r.AddHandler("billing", "orders", stored, "orders", nil, s.resending(ways["Publish"]))
		})

		_, err = s.inbox.AcceptOwn(s.t.Context(), forConsumer("billing", message.NewMessage("17", nil)))
		require.NoError(s.t, err)
		time.Sleep(time.Minute)
	}

	t.Run("to a broker", func(t *testing.T) {
		suite.OnFakeClock(t, func(t *testing.T, s *service) {
			relay(s)

			require.Equal(t, []string{"17"}, s.outboxIDs())
		})
	})

	t.Run("not to the inbox's publisher", func(t *testing.T) {
		suite.OnFakeClock(t, func(t *testing.T, s *service) {
			s.config.Publisher = s.inboxPublisher(inboxstore.PublisherConfig{Own: true, Consumers: map[string][]string{"orders": {"billing"}}})
			relay(s)

			s.requireRefused(republished)
		})
	})
}
