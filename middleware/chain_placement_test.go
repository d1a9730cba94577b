package middleware_test

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const insideTransaction = "middleware_inside_transaction"

var retryOnce = builtin.Retry{MaxRetries: 1}.Middleware

// afterChain wraps handler in a chain, whose dead hook fails the test, and then in the later middlewares.
func afterChain(t *testing.T, b *stagetest.Bench, handler message.NoPublishHandlerFunc, later ...message.HandlerMiddleware) message.HandlerFunc {
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	return pipeline.Wrap(stagetest.WithoutOutput(handler), append(stagetest.AsChain(t, b), later...))
}

// failingOnceAfter returns a handler that calls use, and then fails if this is its first run.
func failingOnceAfter(use message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	hasFailed := false
	return func(msg *message.Message) error {
		if err := use(msg); err != nil {
			return err
		}
		if hasFailed {
			return nil
		}

		hasFailed = true
		return stagetest.ErrPlanned
	}
}

func inGoroutine(handler message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	return func(msg *message.Message) (err error) {
		var running sync.WaitGroup
		running.Go(func() { err = handler(msg) })
		running.Wait()
		return err
	}
}

func TestA28_RetryAfterTheChainCommitsNothing(t *testing.T) {
	const insert = "INSERT INTO effects (name) VALUES ('m')"

	uses := map[string]func(*testing.T, *stagetest.Bench) message.NoPublishHandlerFunc{
		"Tx": func(*testing.T, *stagetest.Bench) message.NoPublishHandlerFunc { return stagetest.WriteEffect },
		"goroutine": func(*testing.T, *stagetest.Bench) message.NoPublishHandlerFunc {
			return inGoroutine(inGoroutine(stagetest.WriteEffect))
		},
		"Conn": func(t *testing.T, b *stagetest.Bench) message.NoPublishHandlerFunc {
			return func(msg *message.Message) error {
				conn, err := b.Work.Conn(msg.Context())
				require.NoError(t, err)

				_, err = conn.Exec(msg.Context(), insert)
				return err
			}
		},
		"ambient database": func(t *testing.T, b *stagetest.Bench) message.NoPublishHandlerFunc {
			db := uow.Ambient(b.Work)
			t.Cleanup(func() { db.Close() })

			return func(msg *message.Message) error {
				_, err := db.ExecContext(msg.Context(), insert)
				return err
			}
		},
		"outbox": func(_ *testing.T, b *stagetest.Bench) message.NoPublishHandlerFunc {
			events := outboxstore.New(b.Work).Publisher()
			return func(msg *message.Message) error {
				return events.Publish("out", message.NewMessageWithContext(msg.Context(), watermill.NewUUID(), nil))
			}
		},
		"nested Do": func(_ *testing.T, b *stagetest.Bench) message.NoPublishHandlerFunc {
			return func(msg *message.Message) error {
				return b.Work.Do(msg.Context(), func(ctx context.Context) error {
					return stagetest.WriteEffect(message.NewMessageWithContext(ctx, msg.UUID, nil))
				})
			}
		},
		"AfterCommit": func(t *testing.T, _ *stagetest.Bench) message.NoPublishHandlerFunc {
			return func(msg *message.Message) error {
				return uow.AfterCommit(msg.Context(), func() { t.Error("the run has committed") })
			}
		},
	}

	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBench(t)
			handler := afterChain(t, b, failingOnceAfter(use(t, b)), builtin.CorrelationID, retryOnce, builtin.Recoverer)

			require.ErrorContains(t, stagetest.Call(t, handler, "m"), insideTransaction)

			b.RequireEffects(t)
			require.Empty(t, b.Column(t, "SELECT message_id FROM outbox_messages"))
		})
	}
}

func TestA28_B14_HandlerWithRetryInsideRunsOnceAndIsNotCompensated(t *testing.T) {
	b := stagetest.NewBench(t)
	runs := 0
	handler := afterChain(t, b, func(msg *message.Message) error {
		runs++
		return stagetest.WriteEffect(msg)
	}, retryOnce)

	for range attempts.DefaultMax - 1 {
		require.ErrorContains(t, stagetest.Call(t, handler, "m"), insideTransaction)
	}
	require.NoError(t, stagetest.Call(t, handler, "m"))

	require.Equal(t, 1, runs)
	require.Len(t, b.DeadRows(t), 1)
	require.Equal(t, 1, b.Log.Count("error", "event="+insideTransaction, "middleware=Retry"))
	b.RequireEffects(t)
}

func TestA28_EarlierUsesOfTheTransactionDoNotHideRetry(t *testing.T) {
	t.Run("by an outer middleware", func(t *testing.T) {
		b := stagetest.NewBench(t)
		getTx := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				_, err := uow.Tx[*sql.Tx](msg.Context())
				require.NoError(t, err)
				return next(msg)
			}
		}

		handler := afterChain(t, b, failingOnceAfter(stagetest.WriteEffect), getTx, retryOnce)

		require.ErrorContains(t, stagetest.Call(t, handler, "m"), insideTransaction)
		b.RequireEffects(t)
	})

	t.Run("by the library, for a message that the handler ignores", func(t *testing.T) {
		b := stagetest.NewBench(t)
		handler := afterChain(t, b, func(msg *message.Message) error {
			if msg.UUID == "ignored" {
				return nil
			}
			return stagetest.WriteEffect(msg)
		}, retryOnce)

		require.NoError(t, stagetest.Call(t, handler, "ignored"))
		require.ErrorContains(t, stagetest.Call(t, handler, "m"), insideTransaction)
	})
}

func TestA28_PoisonQueueAfterTheChainLeavesTheMessageUnprocessed(t *testing.T) {
	t.Run("after a write", func(t *testing.T) {
		b := stagetest.NewBench(t)
		poison, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
		require.NoError(t, err)

		handler := afterChain(t, b, failingOnceAfter(stagetest.WriteEffect), poison)

		require.ErrorContains(t, stagetest.Call(t, handler, "m"), `middleware="PoisonQueue"`)
		b.RequireEffects(t)
	})

	t.Run("before any use of the transaction", func(t *testing.T) {
		b := stagetest.NewBench(t)
		poisoned := &fake.Publisher{}
		poison, err := builtin.PoisonQueue(poisoned, "poison")
		require.NoError(t, err)
		handler := afterChain(t, b, failingOnceAfter(func(*message.Message) error { return nil }), poison)

		require.NoError(t, stagetest.Call(t, handler, "m"))
		require.Equal(t, 1, poisoned.Count())
		require.Len(t, b.DeadRows(t), 1)
		b.RequireEffects(t)

		require.NoError(t, stagetest.Call(t, handler, "m"), "the requeue")
		require.Equal(t, []string{"m"}, b.Column(t, "SELECT message_id FROM inbox_messages WHERE state = 'p'"))
	})
}

func TestA28_RequeuedMessageIsPoisonedAgainForTheSameReason(t *testing.T) {
	b := stagetest.NewBench(t)
	poison, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
	require.NoError(t, err)

	handler := afterChain(t, b, failingOnceAfter(func(msg *message.Message) error {
		require.Equal(t, stagetest.ErrPlanned.Error(), msg.Metadata.Get(builtin.ReasonForPoisonedKey))
		return nil
	}), poison)

	requeue := func() {
		msg := message.NewMessageWithContext(t.Context(), "m", nil)
		msg.Metadata.Set(builtin.ReasonForPoisonedKey, stagetest.ErrPlanned.Error())
		_, err := handler(msg)
		require.NoError(t, err)
	}
	const processed = "SELECT message_id FROM inbox_messages WHERE state = 'p'"

	requeue()
	require.Empty(t, b.Column(t, processed))

	requeue()
	require.Equal(t, []string{"m"}, b.Column(t, processed))
}

func TestA28_PoisonQueueIsFoundAfterACleanRun(t *testing.T) {
	b := stagetest.NewBench(t)
	poison, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
	require.NoError(t, err)

	poisoning := poison(stagetest.WithoutOutput(failingOnceAfter(stagetest.WriteEffect)))
	handler := afterChain(t, b, func(msg *message.Message) error {
		if msg.UUID == "clean" {
			return stagetest.WriteEffect(msg)
		}
		_, err := poisoning(msg)
		return err
	})

	require.NoError(t, stagetest.Call(t, handler, "clean"))
	require.NoError(t, stagetest.Call(t, handler, "poisoned"))

	require.Len(t, b.DeadRows(t), 1)
	b.RequireEffects(t, "clean")
}

func TestA28_RetryThatRepeatsNoUseOfTheTransactionIsAllowed(t *testing.T) {
	t.Run("in Application, around a handler with a goroutine", func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.Config.Consumer = stagetest.ConsumerNamed("consumer")
		handler := pipeline.Wrap(stagetest.WithoutOutput(failingOnceAfter(inGoroutine(stagetest.WriteEffect))), stagetest.AsChain(t, b, retryOnce))

		require.NoError(t, stagetest.Call(t, handler, "m"))
		b.RequireEffects(t, "m")
	})

	t.Run("around a remote call", func(t *testing.T) {
		b := stagetest.NewBench(t)
		remoteCall := retryOnce(stagetest.WithoutOutput(failingOnceAfter(func(*message.Message) error { return nil })))
		handler := afterChain(t, b, func(msg *message.Message) error {
			_, err := remoteCall(msg)
			return errors.Join(err, stagetest.WriteEffect(msg))
		})

		require.NoError(t, stagetest.Call(t, handler, "m"))
		b.RequireEffects(t, "m")
	})

	t.Run("around a transaction on another database", func(t *testing.T) {
		b := stagetest.NewBench(t)
		other := stagetest.NewBench(t)
		handler := afterChain(t, b, func(msg *message.Message) error {
			return other.Work.Do(msg.Context(), func(ctx context.Context) error {
				return stagetest.WriteEffect(message.NewMessageWithContext(ctx, msg.UUID, nil))
			})
		}, retryOnce)

		require.NoError(t, stagetest.Call(t, handler, "m"))
		require.Equal(t, []string{"m"}, other.Column(t, "SELECT name FROM effects"))
	})
}

func TestA28_ChainFailsOnlyTheHandlerWithRetryInside(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	chain := b.FullChain(t)

	require.Error(t, stagetest.Call(t, pipeline.Wrap(retryOnce(stagetest.WithoutOutput(stagetest.WriteEffect)), chain), "rejected"))
	require.NoError(t, stagetest.Call(t, pipeline.Wrap(stagetest.WithoutOutput(stagetest.WriteEffect), chain), "m"))

	b.RequireEffects(t, "m")
}

func TestA28_RetryAfterTheChainCanBeAccepted(t *testing.T) {
	b := stagetest.NewBench(t)
	chain := b.FullChain(t, func(cfg *middleware.ChainConfig) { cfg.AcceptWarnings = []string{insideTransaction} })

	stagetest.StartRouter(t, stagetest.WriteEffect, append(chain, retryOnce)...).RequireAcked(t, "m")

	b.RequireEffects(t, "m")
}

func TestA28_ChainRejectsDeduplicator(t *testing.T) {
	const event = "deduplicator_drops_retries"

	t.Run("in Application", func(t *testing.T) {
		cfg := middleware.ChainConfig{
			Inbox:       stagetest.NewBench(t).Store,
			Application: []message.HandlerMiddleware{retryOnce, new(builtin.Deduplicator).Middleware},
		}

		_, err := middleware.Chain(cfg)
		require.ErrorContains(t, err, event+` (field="Application[1]")`)
		require.ErrorContains(t, err, "IdempotencyKey")

		cfg.AcceptWarnings = []string{event}
		_, err = middleware.Chain(cfg)
		require.NoError(t, err)
	})

	t.Run("directly after the chain", func(t *testing.T) {
		b := stagetest.NewBench(t)
		handler := afterChain(t, b, stagetest.MustNotRun(t), new(builtin.Deduplicator).Middleware)

		require.ErrorContains(t, stagetest.Call(t, handler, "m"), event)
	})

	t.Run("after the chain and another middleware", func(t *testing.T) {
		b := stagetest.NewBench(t)
		handler := afterChain(t, b, failingOnceAfter(stagetest.WriteEffect), builtin.Recoverer, new(builtin.Deduplicator).Middleware)

		require.ErrorContains(t, stagetest.Call(t, handler, "m"), event)
		b.RequireEffects(t)
	})
}
