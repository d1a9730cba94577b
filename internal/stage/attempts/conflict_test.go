package attempts_test

import (
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestConflictWithoutAttemptsIsAPermanentError(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))
	require.NoError(t, stagetest.Call(t, handler, "m"))

	_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte("other")))

	require.True(t, failure.IsPermanent(err), err)
	require.ErrorContains(t, err, "a different message has this ID")
	b.RequireEffects(t, "m")
}

func TestAttemptsStoresAConflictAsDead(t *testing.T) {
	b := stagetest.NewBench(t)
	attempts := middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config})
	handler := attempts(b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect)))
	require.NoError(t, stagetest.Call(t, handler, "m"))

	_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte("other")))

	require.NoError(t, err)
	b.RequireEffects(t, "m")
	dead, err := b.Store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.NotContains(t, dead[0].LastError, "AcceptWarnings", "these middlewares have no such setting")
}

func TestConflictIsNotLoggedAsAHandlersFailure(t *testing.T) {
	b := stagetest.NewBench(t)
	attempts := middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config})
	handler := attempts(middleware.Retry(middleware.RetryConfig{}, b.Config)(b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))))
	require.NoError(t, stagetest.Call(t, handler, "m"))

	_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte("other")))

	require.NoError(t, err)
	require.Equal(t, 1, b.Log.Count("error", "message_dead_invalid"), b.Log)
	require.Zero(t, b.Log.Count("error", "handler_failed"), b.Log)
}

func TestConflictsAreWarnedOfOncePerConsumer(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithAttempts(middleware.AttemptsConfig{}, stagetest.WriteEffect)
	warnings := func() int { return strings.Count(b.Log.String(), "event="+identity.LogIDReused.Event) }

	for range 2 {
		require.NoError(t, stagetest.Call(t, handler, "m"))
	}
	require.Zero(t, warnings(), "a duplicate is no conflict")

	for _, payload := range []string{"second", "third"} {
		_, err := handler(message.NewMessageWithContext(t.Context(), "m", []byte(payload)))
		require.NoError(t, err)
	}

	require.Equal(t, 1, warnings(), b.Log)
	require.Len(t, b.Dead(t), 2)
}
