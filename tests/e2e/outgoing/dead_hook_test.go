//go:build extended

package outgoing_test

import (
	"context"
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var errDeclined = errors.New("declined")

// storeOriginals gives the ID "billed" to a message of the topic and of the consumer "events".
func (s *service) storeOriginals() {
	s.do(func(ctx context.Context) {
		for _, publish := range s.publishFuncs() {
			require.NoError(s.t, publish(ctx, message.NewMessageWithContext(ctx, "billed", []byte("at 10:00"))))
		}
	})
}

func TestB14_ReturnedConflictRunsNoHook(t *testing.T) {
	for name, start := range modes {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				s.storeOriginals()
				start(s, "events", func(msg *message.Message) ([]*message.Message, error) {
					if msg.UUID != "17" {
						return nil, nil
					}
					return message.Messages{message.NewMessage("billed", []byte("at 11:00"))}, nil
				})

				s.deliver("16", "17")

				s.requireRefused(outboxstore.ErrConflict.Error())
			})
		})
	}
}

func TestB14_ReplacedConflictRunsNoHook(t *testing.T) {
	for _, way := range []string{"Publish", "Stage", "inbox Publish"} {
		t.Run(way, func(t *testing.T) {
			suite.OnFakeClock(t, func(t *testing.T, s *service) {
				s.storeOriginals()
				transactional(s, "events", func(msg *message.Message) ([]*message.Message, error) {
					if s.publishFuncs()[way](msg.Context(), event(msg.Context(), "billed", "crm")) != nil {
						return nil, errDeclined
					}
					return nil, nil
				})

				s.deliver("17")

				s.requireRefused(errDeclined.Error())
			})
		})
	}
}

func TestB14_HandlerThatToleratesAConflictCommits(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.storeOriginals()
		transactional(s, "events", func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			err := s.outbox.Publisher().Publish("events", event(ctx, "billed", "crm"), event(ctx, "shipped", "crm"))
			if !errors.Is(err, outboxstore.ErrConflict) {
				t.Errorf("Publish returned %v", err)
			}
			return nil, nil
		})

		s.deliver("17")

		require.Empty(t, s.dead())
		require.ElementsMatch(t, []string{"billed", "shipped"}, s.outboxIDs())
	})
}

// The context of a batch is that of its first message, which has failed for its own reason.
func TestB14_ConflictInABatchSparesTheOtherHooks(t *testing.T) {
	suite.OnFakeClock(t, func(t *testing.T, s *service) {
		s.storeOriginals()
		runs := map[string]int{}
		batch(s, "events", func(msg *message.Message) ([]*message.Message, error) {
			runs[msg.UUID]++
			if msg.UUID == "17" {
				return message.Messages{message.NewMessage("billed", []byte("at 11:00"))}, nil
			}
			if runs[msg.UUID] > 1 {
				return nil, errDeclined
			}
			return nil, nil
		})

		s.deliver("16", "17")

		require.Len(t, s.dead(), 2)
		require.EqualValues(t, 1, s.hookRuns.Load())
	})
}
