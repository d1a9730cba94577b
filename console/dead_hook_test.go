package console_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func TestOverviewOmitsTheRecordsOfDeadHooks(t *testing.T) {
	b := onSQLite(t)
	for _, consumer := range []string{"shipping", rowformat.DeadHookConsumer("refunding")} {
		require.NoError(t, b.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, err := b.inbox.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: "m"})
			return err
		}))
	}

	page := b.get(t, "", http.StatusOK)
	require.Contains(t, page, "shipping")
	require.NotContains(t, page, "refunding")
}
