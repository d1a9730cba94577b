//go:build extended

package control_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// storePaused pauses the consumer "billing", stores two messages without ordering keys, and stops
// the router. The result finds the second message.
func storePaused(t *testing.T, s stores, mode string) (second func() inbox.Finding) {
	a := newOrderApp(t, s)
	ids := pauseIDs(3)
	stop := a.start(mode)
	a.broker.Send(ids[0])
	a.await(t, 1)
	pauseBilling(t, s)
	a.awaitStored(2, ids[1:]...)
	stop()

	finder := s.inbox.(interface {
		Find(context.Context, inbox.Lookup) ([]inbox.Finding, error)
	})
	return func() inbox.Finding {
		found, err := finder.Find(t.Context(), inbox.Lookup{Consumer: "billing", MessageID: ids[2]})
		require.NoError(t, err)
		require.Len(t, found, 1)
		return found[0]
	}
}

func TestPausedBacklogIsNotBlocked(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		second := storePaused(t, s, "overtaking")
		check := func(state string) {
			f := second()
			assert.Equal(t, state, f.StateName())
			assert.False(t, f.Blocked, state)
			assert.NotContains(t, f.String(), "ordering key")
		}

		check("paused")
		pauseEnd(t, s)
		check("pending")

		store := s.inbox.(*inboxstore.Store)
		seq := second().Seq
		row, err := store.ReadWaiting(t.Context(), seq)
		require.NoError(t, err)
		assert.Empty(t, row.LastError)

		rows, err := store.ListWaiting(t.Context(), inboxstore.DeadFilter{Group: fingerprint.Empty})
		require.NoError(t, err)
		assert.Empty(t, rows, "a message that has not failed is in no error group")

		_, err = store.GiveUp(t.Context(), seq)
		require.NoError(t, err)
		assert.Contains(t, second().String(), msgstate.GivenUp)
	})
}

func TestPausedMessageOfAnOrderedTopicNamesNoKey(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := storePaused(t, s, "ordered")()
		assert.Equal(t, "paused", f.StateName())
		assert.NotContains(t, f.String(), "ordering key")
	})
}
