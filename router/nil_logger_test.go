package router_test

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// This test replaces the default logger, so it cannot run in parallel.
func TestNilLoggerReportsOnlyRisks(t *testing.T) {
	defer slog.SetDefault(slog.Default())

	logged := func(logger watermill.LoggerAdapter) string {
		var out bytes.Buffer
		slog.SetDefault(slog.New(slog.NewTextHandler(&out, nil)))
		r, err := router.New(router.Config{Inbox: inboxstore.New(testdb.New(t).Work), Name: "shop"}, logger)
		require.NoError(t, err)

		r.AddConsumerHandler("billing", "orders", router.Configure(newBench(t).subscriber(), withoutInbox), doNothing)
		stop := testutil.Run(t, r)
		stop()

		return out.String()
	}

	const onlyTheWarnings = `^time=\S+ level=ERROR .*event=inbox_off_for_broker.*\n$`
	require.Regexp(t, onlyTheWarnings, logged(nil))
	require.Empty(t, logged(watermill.NopLogger{}))
}
