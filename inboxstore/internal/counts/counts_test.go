package counts_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestF9_StoredCountsTheMessagesThatSpoilARebuild(t *testing.T) {
	store := inboxstore.New(testdb.New(t).Work)
	ctx := t.Context()

	dead := inbox.Dead{Consumer: "timeline", MessageID: "dead", Topic: "orders", Error: "bug"}
	require.NoError(t, inboxtest.Protocol(store).Bury(ctx, dead))

	p := delivery.Postponed{
		Key:         inbox.Key{Consumer: "timeline", MessageID: "retrying"},
		Topic:       "orders",
		OrderingKey: "k",
		Error:       "bug",
	}
	_, _, err := inboxtest.Protocol(store).Postpone(ctx, p, func(int) time.Duration { return time.Hour })
	require.NoError(t, err)

	p.Key.MessageID = "blocked"
	p.Error = ""
	_, _, err = inboxtest.Protocol(store).Behind(ctx, p)
	require.NoError(t, err)

	_, err = store.AcceptOwn(ctx, inboxstore.Envelope{
		Consumer: "timeline",
		Message:  message.NewMessage("pending", nil),
	})
	require.NoError(t, err)

	_, err = store.ForgetProcessed(ctx, "timeline", nil)
	require.NoError(t, err)
	counts, err := store.Stored(ctx, "timeline")
	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Accepted: 1, Dead: 1, Waiting: 2}, counts)

	_, err = store.DiscardAllDead(ctx, inboxstore.DeadFilter{Consumer: "timeline"})
	require.NoError(t, err)
	counts, err = store.Stored(ctx, "timeline")
	require.NoError(t, err)
	require.Equal(t, inboxstore.Stored{Accepted: 1, Waiting: 2}, counts)
}
