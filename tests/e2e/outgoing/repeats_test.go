//go:build extended

package outgoing_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A publishFunc sends messages to the topic or consumer "events".
type publishFunc func(ctx context.Context, messages ...*message.Message) error

func (s *service) publishFuncs() map[string]publishFunc {
	through := func(publisher message.Publisher) publishFunc {
		return func(_ context.Context, messages ...*message.Message) error {
			return publisher.Publish("events", messages...)
		}
	}

	return map[string]publishFunc{
		"Publish":       through(s.outbox.Publisher()),
		"inbox Publish": through(s.inboxPublisher(inboxstore.PublisherConfig{})),
		"Stage": func(ctx context.Context, messages ...*message.Message) error {
			return s.outbox.Stage(ctx, "events", messages...)
		},
	}
}

// do calls fn in a transaction, which commits.
func (s *service) do(fn func(ctx context.Context)) {
	require.NoError(s.t, s.work.Do(s.t.Context(), func(ctx context.Context) error {
		fn(ctx)
		return nil
	}))
}

// details has, for each detail of a message, a function that gives it the value number n.
var details = map[string]func(msg *message.Message, n int){
	"metadata":     func(msg *message.Message, n int) { msg.Metadata.Set("recipient", recipients[n]) },
	"ordering key": func(msg *message.Message, n int) { outboxstore.SetOrderingKey(msg, recipients[n]) },
	"due time":     func(msg *message.Message, n int) { outboxstore.SetDueAt(msg, dueTimes[n]) },
	"delay": func(msg *message.Message, n int) {
		msg.SetContext(delay.WithContext(msg.Context(), delay.Until(dueTimes[n])))
	},
}

var (
	recipients = []string{"crm", "erp"}
	dueTimes   = []time.Time{time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2100, 2, 1, 0, 0, 0, 0, time.UTC)}
)

func TestC1_RepeatWithOtherDetailsConflicts(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		for way, publish := range s.publishFuncs() {
			for detail, set := range details {
				variant := func(ctx context.Context, id string, n int) *message.Message {
					msg := event(ctx, way+"/"+detail+"/"+id, "")
					set(msg, n)
					return msg
				}

				s.do(func(ctx context.Context) {
					err := publish(ctx, variant(ctx, "1", 0), variant(ctx, "1", 1))
					require.ErrorIs(t, err, outboxstore.ErrConflict, "one call of %s, with another %s", way, detail)

					require.NoError(t, publish(ctx, variant(ctx, "2", 0)))
					require.NoError(t, publish(ctx, variant(ctx, "2", 0)), "%s, with the same %s", way, detail)
					err = publish(ctx, variant(ctx, "2", 1))
					require.ErrorIs(t, err, outboxstore.ErrConflict, "a later call of %s, with another %s", way, detail)
				})

				s.do(func(ctx context.Context) {
					require.NoError(t, publish(ctx, variant(ctx, "1", 1)), "a retried request with %s, and another %s", way, detail)
					err := publish(ctx, variant(ctx, "1", 0))
					require.ErrorIs(t, err, outboxstore.ErrConflict, "a repeat in that request with %s, and another %s", way, detail)
				})
			}
		}
	})
}

func TestC1_RepeatWithTheSameKeyIsADuplicate(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		for way, publish := range s.publishFuncs() {
			s.do(func(ctx context.Context) {
				for _, recipient := range recipients {
					msg := event(ctx, way, recipient)
					outboxstore.SetIdempotencyKey(msg, "", way)
					require.NoError(t, publish(ctx, msg), way)
				}
			})
		}
	})
}

func TestC1_RolledBackMessageIsNotRepeated(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		errUndo := errors.New("undo")

		for way, publish := range s.publishFuncs() {
			s.do(func(ctx context.Context) {
				err := s.work.Do(ctx, func(ctx context.Context) error {
					require.NoError(t, publish(ctx, event(ctx, way, "crm")), way)
					return errUndo
				})
				require.ErrorIs(t, err, errUndo)

				require.NoError(t, publish(ctx, event(ctx, way, "erp")), way)
				require.NoError(t, publish(ctx, event(ctx, way, "erp")), way)
			})
		}
	})
}

func TestC1_PublisherCommitsTheOtherMessagesOfAConflict(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		ctx := t.Context()
		messages := message.Messages{event(ctx, "1", "crm"), event(ctx, "1", "erp"), message.NewMessage("1", nil), event(ctx, "2", "crm")}

		err := s.outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true}).Publish("events", messages...)
		require.ErrorIs(t, err, outboxstore.ErrConflict)
		require.ElementsMatch(t, []string{"1", "2"}, s.outboxIDs())

		err = s.inboxPublisher(inboxstore.PublisherConfig{Own: true}).Publish("events", messages[0], messages[1], messages[3])
		require.ErrorIs(t, err, outboxstore.ErrConflict)
		stored, err := s.inbox.Stored(ctx, "events")
		require.NoError(t, err)
		require.Equal(t, inboxstore.Stored{Accepted: 2}, stored)
	})
}

func TestA10_CopiesForSeveralRecipientsFailTheHandler(t *testing.T) {
	for name, start := range modes {
		for way, published := range map[string]int{"returned": 0, "published and returned": 1, "published": 2} {
			t.Run(name+"/"+way, func(t *testing.T) {
				suite.OnSQL(t, func(t *testing.T, s *service) {
					start(s, "events", func(msg *message.Message) ([]*message.Message, error) {
						if msg.UUID != "17" {
							return message.Messages{event(msg.Context(), "single", "crm")}, nil
						}

						copies := message.Messages{event(msg.Context(), "copied", "crm"), event(msg.Context(), "copied", "erp")}
						return copies[published:], s.outbox.Publisher().Publish("events", copies[:published]...)
					})

					s.deliver("16", "17")

					s.requireRefused("already published this ID")
					require.Equal(t, []string{"single"}, s.outboxIDs())
				})
			})
		}
	}
}

func TestA10_RunsOfOtherMessagesMayRepeatAnID(t *testing.T) {
	for name, start := range modes {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				start(s, "events", func(msg *message.Message) ([]*message.Message, error) {
					err := s.outbox.Publisher().Publish("events", event(msg.Context(), "published", msg.UUID))

					// A batch is one run, so its messages succeed only when each runs alone.
					if errors.Is(err, outboxstore.ErrConflict) && name != "batch" {
						t.Error(err)
					}
					return message.Messages{event(msg.Context(), "returned", msg.UUID)}, err
				})

				s.deliver("1", "2", "3", "4")

				require.Empty(t, s.dead())
				require.ElementsMatch(t, []string{"published", "returned"}, s.outboxIDs())
			})
		})
	}
}

// A leased handler's separate transactions belong to one run, but outlast its failure.
func TestA10_RetryOfARunMayRepeatAnID(t *testing.T) {
	suite.OnFakeClock(t, func(t *testing.T, s *service) {
		s.config.Retry = router.Retry{Tries: 2, MaxAttempts: 1}
		publisher := s.outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})

		var results []error
		leased(s, "events", func(msg *message.Message) ([]*message.Message, error) {
			isRetry := len(results) > 0
			results = append(results, s.work.Do(uow.Detach(msg.Context()), func(ctx context.Context) error {
				return publisher.Publish("events", event(ctx, "started", recipients[len(results)]))
			}))
			if !isRetry {
				return nil, errDeclined
			}

			results = append(results, s.work.Do(msg.Context(), func(ctx context.Context) error {
				return publisher.Publish("events", event(ctx, "started", "warehouse"))
			}))
			return nil, nil
		})

		s.deliver("17")

		require.Len(t, results, 3)
		require.NoError(t, results[1], "the retry's first message")
		require.ErrorIs(t, results[2], outboxstore.ErrConflict, "the retry's second message")
	})
}
