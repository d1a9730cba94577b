package middleware_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// requireSuccesses checks the IDs of the messages whose success is stored.
func (b *bench) requireSuccesses(t *testing.T, ids ...string) {
	t.Helper()
	require.Equal(t, ids, b.column(t, `SELECT message_id FROM inbox_messages WHERE had_success ORDER BY message_id`))
}

// A charge is a leased handler inside Attempts and Retry, whose completion calls complete.
type charge struct {
	calls, completions, refunds int
	complete                    func(try int) error
	afterRun                    func() // optional; runs between the lease and Attempts
}

func (c *charge) handler(b *bench) message.HandlerFunc {
	leased := b.withLease(withoutOutput(func(msg *message.Message) error {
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
	attempts := middleware.Attempts(b.store, middleware.AttemptsConfig{InboxConfig: b.cfg, OnDead: refund})
	return attempts(middleware.Retry(middleware.RetryConfig{}, b.cfg)(observed))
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
					return errPlanned
				}
				return nil
			},
			completions: 3,
		},
		"keeps failing":   {complete: func(int) error { return errPlanned }, completions: 3, state: "dead"},
		"keeps panicking": {complete: func(int) error { panic(errPlanned) }, completions: 3, state: "dead"},
		"looks transient": {complete: func(int) error { return inbox.ErrInterrupted }, completions: 3, state: "dead"},
		"is permanent":    {complete: func(int) error { return middleware.Permanent(errPlanned) }, completions: 1, state: "dead"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				c := &charge{complete: test.complete}
				handler := c.handler(b)

				require.NoError(t, call(t, handler, "m1"))
				require.NoError(t, call(t, handler, "m1"), "a duplicate")

				require.Equal(t, 1, c.calls)
				require.Equal(t, test.completions, c.completions)
				require.Zero(t, c.refunds)
				require.Equal(t, []string{test.state}, b.column(t, `SELECT coalesce(max(state), '') FROM inbox_stored`))
			})
		})
	}
}

// A crash during the retries of a completion must not hide the success.
func TestA15_SuccessIsStoredBeforeItsCompletionIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		c := &charge{complete: func(try int) error {
			if try == 1 {
				return errPlanned
			}

			b.requireSuccesses(t, "m1")
			return nil
		}}

		require.NoError(t, call(t, c.handler(b), "m1"))
		require.Equal(t, 2, c.completions)
	})
}

// Without the lease, a duplicate could run between the failure and the death.
func TestA15_LeaseOfASuccessLastsUntilItsDeath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		c := &charge{
			complete: func(int) error { return errPlanned },
			afterRun: func() { b.requireRows(t, "m1 l") },
		}

		require.NoError(t, call(t, c.handler(b), "m1"))
		b.requireRows(t)
	})
}

func TestA15_A20_SuccessAtAShutdownIsStoredAndRedelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		ctx, shutDown := context.WithCancel(t.Context())
		leased := b.withLease(withoutOutput(func(*message.Message) error {
			shutDown()
			return nil
		}))
		handler := middleware.Attempts(b.store, middleware.AttemptsConfig{InboxConfig: b.cfg})(leased)

		_, err := handler(message.NewMessageWithContext(ctx, "m1", nil))

		require.ErrorIs(t, err, inbox.ErrInterrupted)
		b.requireRows(t)
		b.requireSuccesses(t, "m1")
		require.Empty(t, b.column(t, `SELECT state FROM inbox_stored`))
	})
}

func TestA15_FailedOrNackedRunStoresNoSuccess(t *testing.T) {
	for name, fail := range map[string]message.NoPublishHandlerFunc{
		"error": func(*message.Message) error { return errPlanned },
		"nack": func(msg *message.Message) error {
			msg.Nack()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)

				require.Error(t, call(t, b.withLease(withoutOutput(fail)), "m1"))

				b.requireSuccesses(t)
			})
		})
	}
}
