package attempts_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func failsPermanently(*message.Message) error { return middleware.Permanent(stagetest.ErrPlanned) }

// compensate is a dead hook that writes an effect in its transaction.
func compensate(ctx context.Context, dead inbox.Dead) error {
	return stagetest.WriteEffect(message.NewMessageWithContext(ctx, "refund "+dead.MessageID, nil))
}

func effects(t *testing.T, b *stagetest.Bench) []string {
	return b.Column(t, `SELECT name FROM effects`)
}

func TestB14_DuplicateOfACompensatedMessageIsSkipped(t *testing.T) {
	b := stagetest.NewBench(t)
	cfg := middleware.AttemptsConfig{OnDead: compensate}

	require.NoError(t, stagetest.Call(t, b.WithAttempts(cfg, failsPermanently), "m"))
	require.NoError(t, stagetest.Call(t, b.WithAttempts(cfg, stagetest.MustNotRun(t)), "m"))

	require.Equal(t, []string{"refund m"}, effects(t, b))
	require.Equal(t, []string{"m 1 planned failure"}, b.Dead(t))
}

func TestB14_MessageWhoseHookFailsIsNotDead(t *testing.T) {
	for name, end := range map[string]func(context.Context) error{
		"error": func(context.Context) error { return stagetest.ErrPlanned },
		"nil after its timeout": func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBench(t)
				cfg := withPolicy(inRetryQueue)
				cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
					return errors.Join(compensate(ctx, dead), end(ctx))
				}

				require.NoError(t, stagetest.Call(t, b.WithAttempts(cfg, failsPermanently), "m"))

				require.Empty(t, b.Dead(t))
				require.Empty(t, effects(t, b))
				require.Equal(t, []string{"m"}, stored(t, b))
				require.True(t, b.Log.Has("error", "dead_hook_failed"), b.Log)
			})
		})
	}
}

func TestA15_SuccessThatCannotCommitIsDeadWithoutTheHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		runs := 0
		inner := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
			runs++
			return middleware.OnComplete(msg.Context(), func(context.Context) error { return stagetest.ErrPlanned })
		}))
		cfg := middleware.AttemptsConfig{InboxConfig: b.Config, OnDead: stagetest.ForbiddenHook(t)}
		handler := middleware.Attempts(b.Store, cfg)(inner)

		require.NoError(t, stagetest.Call(t, handler, "m"))
		require.NoError(t, stagetest.Call(t, handler, "m"), "a duplicate")

		require.Equal(t, 1, runs)
		require.Len(t, b.Dead(t), 1)
		b.RequireRows(t)
	})
}
