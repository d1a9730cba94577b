package router

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The public API cannot end the subscription to the inbox, so this test builds one.
func TestA25_EndedInboxSubscriptionFailsLiveness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := New(Config{UnitOfWork: testdb.New(t).Work}, nil)
		require.NoError(t, err)

		s := (&guard{router: r}).newSubscription(t.Context(), "orders")
		defer s.cancel()
		stored := make(chan *message.Message)
		s.storedIn = stored
		s.request.spec.name = "billing"
		s.registerHealthChecks()

		go s.pump(t.Context())
		time.Sleep(startupQueryTimeout) // the router does not run, so the wait for its checks times out
		synctest.Wait()
		require.NoError(t, r.Live())

		close(stored)
		synctest.Wait()
		require.ErrorContains(t, r.Live(), `handler "billing"`)
	})
}
