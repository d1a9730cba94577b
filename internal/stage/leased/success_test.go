package leased_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A charge is a leased handler inside Attempts and Retry, whose completion calls complete.
type charge struct {
	calls, completions, refunds int
	complete                    func(try int) error
	afterRun                    func() // optional; runs between the lease and Attempts
}

func (c *charge) handler(b *stagetest.Bench) message.HandlerFunc {
	leased := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
		c.calls++
		return middleware.OnComplete(msg.Context(), func(context.Context) error {
			c.completions++
			return c.complete(c.completions)
		})
	}))

	observed := func(msg *message.Message) ([]*message.Message, error) {
		produced, err := leased(msg)
		if c.afterRun != nil {
			c.afterRun()
		}
		return produced, err
	}

	refund := func(context.Context, inbox.Dead) error {
		c.refunds++
		return nil
	}
	attempts := middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config, OnDead: refund})
	return attempts(middleware.Retry(middleware.RetryConfig{}, b.Config)(observed))
}

func TestA15_OnlyTheCompletionIsRetried(t *testing.T) {
	for name, test := range map[string]struct {
		complete    func(try int) error
		completions int
		state       string // of the dead row, if there is one
	}{
		"fails twice": {
			complete: func(try int) error {
				if try < 3 {
					return stagetest.ErrPlanned
				}
				return nil
			},
			completions: 3,
		},
		"keeps failing":   {complete: func(int) error { return stagetest.ErrPlanned }, completions: 3, state: "dead"},
		"keeps panicking": {complete: func(int) error { panic(stagetest.ErrPlanned) }, completions: 3, state: "dead"},
		"looks transient": {complete: func(int) error { return inbox.ErrInterrupted }, completions: 3, state: "dead"},
		"is permanent":    {complete: func(int) error { return middleware.Permanent(stagetest.ErrPlanned) }, completions: 1, state: "dead"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBench(t)
				c := &charge{complete: test.complete}
				handler := c.handler(b)

				require.NoError(t, stagetest.Call(t, handler, "m1"))
				require.NoError(t, stagetest.Call(t, handler, "m1"), "a duplicate")

				require.Equal(t, 1, c.calls)
				require.Equal(t, test.completions, c.completions)
				require.Zero(t, c.refunds)
				require.Equal(t, []string{test.state}, b.Column(t, `SELECT coalesce(max(state), '') FROM inbox_stored`))
			})
		})
	}
}

// A crash during the retries of a completion must not hide the success.
func TestA15_SuccessIsStoredBeforeItsCompletionIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		c := &charge{complete: func(try int) error {
			if try == 1 {
				return stagetest.ErrPlanned
			}

			b.RequireSuccesses(t, "m1")
			return nil
		}}

		require.NoError(t, stagetest.Call(t, c.handler(b), "m1"))
		require.Equal(t, 2, c.completions)
	})
}

// Without the lease, a duplicate could run between the failure and the death.
func TestA15_LeaseOfASuccessLastsUntilItsDeath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		c := &charge{
			complete: func(int) error { return stagetest.ErrPlanned },
			afterRun: func() { b.RequireRows(t, "m1 l") },
		}

		require.NoError(t, stagetest.Call(t, c.handler(b), "m1"))
		b.RequireRows(t)
	})
}

func TestA15_A20_SuccessAtAShutdownIsStoredAndRedelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		ctx, shutDown := context.WithCancel(t.Context())
		leased := b.WithLease(stagetest.WithoutOutput(func(*message.Message) error {
			shutDown()
			return nil
		}))
		handler := middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config})(leased)

		_, err := handler(message.NewMessageWithContext(ctx, "m1", nil))

		require.ErrorIs(t, err, inbox.ErrInterrupted)
		b.RequireRows(t)
		b.RequireSuccesses(t, "m1")
		require.Empty(t, b.Column(t, `SELECT state FROM inbox_stored`))
	})
}

func TestA15_FailedOrNackedRunStoresNoSuccess(t *testing.T) {
	for name, fail := range map[string]message.NoPublishHandlerFunc{
		"error": func(*message.Message) error { return stagetest.ErrPlanned },
		"nack": func(msg *message.Message) error {
			msg.Nack()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBench(t)

				require.Error(t, stagetest.Call(t, b.WithLease(stagetest.WithoutOutput(fail)), "m1"))

				b.RequireSuccesses(t)
			})
		})
	}
}
