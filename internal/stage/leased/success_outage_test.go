package leased_test

import (
	"context"
	"database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A try that an outage has interrupted says nothing about the message, so it must not bring the message closer to
// becoming dead.
func TestA15_A19_OutageUsesUpNoTryOfTheCompletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeLimit = time.Second
		b := stagetest.NewBench(t)
		b.Config.Consumer = stagetest.ConsumerNamed("consumer")
		database := &unreachableDatabase{Beginner: uow.SQL(b.DB)}
		b.UseDriver(database)

		// The outage begins as the handler returns, and outlasts the delivery's time limit.
		calls := 0
		reject := func(context.Context) error { return driver.ErrBadConn }
		handler := stagetest.WithoutOutput(func(*message.Message) error {
			calls++
			database.fail.Store(&reject)
			time.AfterFunc(2*timeLimit, func() { database.fail.Store(nil) })
			return nil
		})
		cfg := middleware.LeasedConfig{Inbox: b.Config, Retry: middleware.RetryConfig{Tries: 1}}
		handler = middleware.Leased(b.Work, b.Store, cfg)(handler)

		ctx, cancel := context.WithTimeout(t.Context(), timeLimit)
		defer cancel()
		msg := message.NewMessageWithContext(ctx, "m1", nil)
		delivery.New(msg, delivery.Pipeline{Subscription: t.Context()}) // the retries last as long as the subscription

		_, err := handler(msg)

		require.NoError(t, err)
		require.Equal(t, 1, calls)
		b.RequireRows(t, "m1 p")
	})
}
