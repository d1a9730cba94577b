package middleware_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestConflictWithoutAttemptsIsAPermanentError(t *testing.T) {
	b := newBench(t)
	handler := b.withInbox(withoutOutput(writeEffect))
	require.NoError(t, call(t, handler, "m"))

	_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte("other")))

	require.True(t, failure.IsPermanent(err), err)
	require.ErrorContains(t, err, "a different message has this ID")
	b.requireEffects(t, "m")
}

func TestAttemptsStoresAConflictAsDead(t *testing.T) {
	b := newBench(t)
	attempts := middleware.Attempts(b.store, middleware.AttemptsConfig{InboxConfig: b.cfg})
	handler := attempts(b.withInbox(withoutOutput(writeEffect)))
	require.NoError(t, call(t, handler, "m"))

	_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte("other")))

	require.NoError(t, err)
	b.requireEffects(t, "m")
	dead, err := b.store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.NotContains(t, dead[0].LastError, "AcceptWarnings", "these middlewares have no such setting")
}

func TestConflictIsNotLoggedAsAHandlersFailure(t *testing.T) {
	b := newBench(t)
	attempts := middleware.Attempts(b.store, middleware.AttemptsConfig{InboxConfig: b.cfg})
	handler := attempts(middleware.Retry(middleware.RetryConfig{}, b.cfg)(b.withInbox(withoutOutput(writeEffect))))
	require.NoError(t, call(t, handler, "m"))

	_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte("other")))

	require.NoError(t, err)
	require.Equal(t, 1, b.log.Count("error", "message_dead_invalid"), b.log)
	require.Zero(t, b.log.Count("error", "handler_failed"), b.log)
}
