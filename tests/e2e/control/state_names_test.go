//go:build extended

package control_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func requireStateNames(t *testing.T, find func(id string) []inbox.Finding, want map[string]string) {
	t.Helper()
	for id, name := range want {
		found := find(id)
		require.Len(t, found, 1, id)
		require.Equal(t, name, found[0].StateName(), id)
		require.Regexp(t, "^"+name+" ", found[0].String())
	}
}

func TestFindNamesBlockedAndPausedMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.accept("first", "a", 0)
		f.accept("second", "a", 0)
		f.accept("later", "a", time.Hour)
		f.accept("keyless", "", 0)
		f.postpone("failed", "b")
		f.accept("behind", "b", 0)

		want := map[string]string{"first": "pending", "second": "blocked", "later": "scheduled", "keyless": "pending", "failed": "retrying", "behind": "blocked"}
		requireStateNames(t, f.find, want)

		f.cancel(t.Context(), "first", true, inbox.StateCanceled)
		requireStateNames(t, f.find, map[string]string{"first": "canceled", "second": "pending"})

		_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: f.consumer})
		require.NoError(t, err)
		requireStateNames(t, f.find, map[string]string{"second": "paused", "behind": "paused", "later": "scheduled", "failed": "retrying"})

		o := newOutboxRig(t, s)
		o.add(outboxKeyed("k", "first", "second")...)
		requireStateNames(t, o.find, map[string]string{"first": "pending", "second": "blocked"})

		_, err = s.outbox.Pause(t.Context(), inbox.Pause{Name: "ord*"})
		require.NoError(t, err)
		requireStateNames(t, o.find, map[string]string{"first": "paused", "second": "paused"})
	})
}
