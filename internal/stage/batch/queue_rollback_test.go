package batch_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/batch"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestRolledBackMessagesPassTheMiddlewaresAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBatchesOf(t, 3)
		stages := pipeline.Stages{
			Application: pipeline.Application{PassesAgain: true},
			Outages:     new(pipeline.Outages),
			Retry:       middleware.Retry(middleware.RetryConfig{Tries: 1}, b.Config),
		}
		var passes, errorsBehindShield atomic.Int32
		count := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				passes.Add(1)
				produced, err := next(msg)
				if err != nil {
					errorsBehindShield.Add(1)
				}
				return produced, err
			}
		}
		inner := pipeline.Wrap(b.Handler(func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
			if len(messages) == 3 {
				return nil, middleware.BatchError{1: stagetest.ErrPlanned}
			}
			return nil, nil
		}), stages.Inner())
		outer := pipeline.Wrap(batch.ShieldFromRollbacks(count)(inner), stages.Outer())

		b.RequireHandled(t, func(msg *message.Message) ([]*message.Message, error) {
			defer msg.SetContext(msg.Context())
			delivery.New(msg, delivery.Pipeline{})
			return outer(msg)
		}, "a", "b", "c")

		require.Equal(t, []string{"a b c", "a c", "b"}, b.Calls)
		require.EqualValues(t, 6, passes.Load())
		require.Zero(t, errorsBehindShield.Load())
		b.RequireEffects(t, "a", "c", "b")
	})
}
