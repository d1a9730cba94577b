package outboxstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestC4_CompletionWaitsOnlyIfItDelaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := New(testdb.New(t).Work)
		f, err := NewForwarder(store, &fake.Publisher{}, ForwarderConfig{BatchBytes: 1000})
		require.NoError(t, err)

		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx) }()

		expectLeased := func(want int64, why string) {
			synctest.Wait()
			stats, err := store.Stats(t.Context())
			require.NoError(t, err)
			assert.Equal(t, Stats{Leased: want}, stats, why)
		}

		type event struct {
			id, orderingKey string
			bytes           int
		}
		send := func(e event) {
			msg := message.NewMessage(e.id, make([]byte, e.bytes))
			_, err := store.AppendOwn(ctx, Envelope{Topic: "events", OrderingKey: e.orderingKey, Message: msg})
			require.NoError(t, err)
			synctest.Wait()
		}

		send(event{id: "1"})
		time.Sleep(15 * time.Millisecond)
		send(event{id: "2"})
		expectLeased(2, "results wait for each other")

		time.Sleep(5 * time.Millisecond)
		expectLeased(0, "the first has waited 20 ms")

		send(event{id: "3"})
		send(event{id: "4", orderingKey: "key"})
		expectLeased(0, "a result blocks its ordering key")

		send(event{id: "5", bytes: 1000})
		send(event{id: "6", bytes: 1000})
		expectLeased(0, "the results block the next claim")

		send(event{id: "7"})
		stop()
		require.NoError(t, <-done)
		expectLeased(0, "a shutdown writes the result")
	})
}
