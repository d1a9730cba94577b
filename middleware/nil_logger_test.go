package middleware_test

import (
	"bytes"
	"errors"
	"log"
	"log/slog"
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// This test replaces the default logger, so it cannot run in parallel.
func TestE12_ChainWithoutLoggerLogsDeadMessagesToSlog(t *testing.T) {
	// slog.SetDefault also redirects package log, and restoring the logger does not undo that.
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())

	logged := func(logger watermill.LoggerAdapter) string {
		var out bytes.Buffer
		slog.SetDefault(slog.New(slog.NewTextHandler(&out, nil)))

		config := middleware.ChainConfig{Inbox: inboxstore.New(testdb.New(t).Work),
			Consumer: func(*message.Message) string { return "billing" },
			Logger:   logger}
		chain, err := middleware.Chain(config)
		require.NoError(t, err)

		handler := func(*message.Message) ([]*message.Message, error) {
			return nil, middleware.Permanent(errors.New("unknown currency"))
		}
		for _, wrap := range slices.Backward(chain) {
			handler = wrap(handler)
		}

		_, err = handler(message.NewMessage("order-17", nil))
		require.NoError(t, err)

		return out.String()
	}

	assert.Regexp(t, "level=ERROR .*event=message_dead_permanent_error", logged(nil))
	assert.Empty(t, logged(watermill.NopLogger{}))
}
