package retries_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestDeadHookRunsOnceForTheRowsOfOneMessage(t *testing.T) {
	store := storeapi.InboxOf(inboxstore.New(testdb.New(t).Work))
	var hooks []string
	hook := func(_ context.Context, dead inbox.Dead) error {
		hooks = append(hooks, dead.MessageID)
		return nil
	}

	for _, row := range []string{"1#a", "1#b"} {
		details := delivery.Details{Hook: hook, MessageID: "1", FormerID: row}
		require.NoError(t, store.Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: row}, details))
	}

	require.Equal(t, []string{"1#a"}, hooks)
}
