package router_test

import (
	"bytes"
	"errors"
	"log"
	"log/slog"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// This test replaces the default logger, so it cannot run in parallel.
func TestE12_RouterWithoutLoggerLogsDeadMessagesToSlog(t *testing.T) {
	// slog.SetDefault also redirects package log, and restoring the logger does not undo that.
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())
	var out bytes.Buffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&out, nil)))

	store := inboxstore.New(testdb.New(t).Work)
	r, err := router.New(router.Config{Inbox: store, Name: "shop"}, nil)
	require.NoError(t, err)
	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: "billing"})
	require.NoError(t, err)
	r.AddConsumerHandler("billing", "billing", subscriber, func(*message.Message) error {
		return middleware.Permanent(errors.New("unknown currency"))
	})

	_, err = store.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: "billing",
		Message:  message.NewMessage("order-17", nil),
	})
	require.NoError(t, err)

	stop := testutil.Run(t, r)
	testutil.Eventually(t, "the dead message", func() bool {
		stored, err := store.Stored(t.Context(), "billing")
		return err == nil && stored.Dead == 1
	})
	stop()

	assert.Regexp(t, "level=ERROR .*event=message_dead_permanent_error", out.String())
	assert.Contains(t, out.String(), "router=shop")
	assert.NotContains(t, out.String(), "level=INFO")
}
