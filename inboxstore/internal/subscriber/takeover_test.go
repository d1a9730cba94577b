package subscriber_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestA15_TakeoverCancelsLeasedHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		work := testdb.New(t).Work
		store := inboxstore.New(work)
		_, err := store.AcceptOwn(ctx, inboxstore.Envelope{
			Consumer: "billing",
			Message:  message.NewMessage("a", nil),
		})
		require.NoError(t, err)

		s := openAcceptedQueue(store, "billing")
		take := func() *queue.Row {
			request := queue.ClaimRequest{Owner: "test", Limit: 1, PerKey: 1, Lease: time.Minute}
			rows, err := s.Claim(ctx, request)
			require.NoError(t, err)
			return rows[0]
		}

		row := take()
		msg, _ := s.BeginDelivery(ctx, row)

		handler := func(msg *message.Message) ([]*message.Message, error) {
			time.Sleep(2 * time.Minute) // the lease expires
			found, err := store.Find(ctx, inbox.Lookup{MessageID: "a"})
			require.NoError(t, err)
			require.Contains(t, found[0].String(), "another delivery can start only if")

			take() // as another process would
			err = s.Renew(ctx, []queue.Lease{row.Lease}, time.Minute)
			require.ErrorAs(t, err, new(*queue.LostLeasesError))

			synctest.Wait()
			require.ErrorIs(t, context.Cause(msg.Context()), inbox.ErrLeaseLost)
			return nil, nil
		}

		_, err = middleware.Leased(work, store, middleware.LeasedConfig{})(handler)(msg)
		require.ErrorIs(t, err, inbox.ErrLeaseLost)
	})
}
