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
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const insideTransaction = "middleware_inside_transaction"

var retryOnce = builtin.Retry{MaxRetries: 1}.Middleware

// afterChain wraps handler in a chain, whose dead hook fails the test, and then in the later middlewares.
func afterChain(t *testing.T, b *bench, handler message.NoPublishHandlerFunc, later ...message.HandlerMiddleware) message.HandlerFunc {
	b.cfg.Consumer = consumerNamed("consumer")
	return pipeline.Wrap(withoutOutput(handler), append(asChain(t, b), later...))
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
		return errPlanned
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

	uses := map[string]func(*testing.T, *bench) message.NoPublishHandlerFunc{
		"Tx":        func(*testing.T, *bench) message.NoPublishHandlerFunc { return writeEffect },
		"goroutine": func(*testing.T, *bench) message.NoPublishHandlerFunc { return inGoroutine(inGoroutine(writeEffect)) },
		"Conn": func(t *testing.T, b *bench) message.NoPublishHandlerFunc {
			return func(msg *message.Message) error {
				conn, err := b.work.Conn(msg.Context())
				require.NoError(t, err)

				_, err = conn.Exec(msg.Context(), insert)
				return err
			}
		},
		"ambient database": func(t *testing.T, b *bench) message.NoPublishHandlerFunc {
			db := uow.Ambient(b.work)
			t.Cleanup(func() { db.Close() })

			return func(msg *message.Message) error {
				_, err := db.ExecContext(msg.Context(), insert)
				return err
			}
		},
		"outbox": func(_ *testing.T, b *bench) message.NoPublishHandlerFunc {
			events := outboxstore.New(b.work).Publisher()
			return func(msg *message.Message) error {
				return events.Publish("out", message.NewMessageWithContext(msg.Context(), watermill.NewUUID(), nil))
			}
		},
		"nested Do": func(_ *testing.T, b *bench) message.NoPublishHandlerFunc {
			return func(msg *message.Message) error {
				return b.work.Do(msg.Context(), func(ctx context.Context) error {
					return writeEffect(message.NewMessageWithContext(ctx, msg.UUID, nil))
				})
			}
		},
		"AfterCommit": func(t *testing.T, _ *bench) message.NoPublishHandlerFunc {
			return func(msg *message.Message) error {
				return uow.AfterCommit(msg.Context(), func() { t.Error("the run has committed") })
			}
		},
	}

	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			handler := afterChain(t, b, failingOnceAfter(use(t, b)), builtin.CorrelationID, retryOnce, builtin.Recoverer)

			require.ErrorContains(t, call(t, handler, "m"), insideTransaction)

			b.requireEffects(t)
			require.Empty(t, b.column(t, "SELECT message_id FROM outbox_messages"))
		})
	}
}

func TestA28_B14_HandlerWithRetryInsideRunsOnceAndIsNotCompensated(t *testing.T) {
	b := newBench(t)
	runs := 0
	handler := afterChain(t, b, func(msg *message.Message) error {
		runs++
		return writeEffect(msg)
	}, retryOnce)

	for range attempts.DefaultMax - 1 {
		require.ErrorContains(t, call(t, handler, "m"), insideTransaction)
	}
	require.NoError(t, call(t, handler, "m"))

	require.Equal(t, 1, runs)
	require.Len(t, b.deadRows(t), 1)
	require.Equal(t, 1, b.log.Count("error", "event="+insideTransaction, "middleware=Retry"))
	b.requireEffects(t)
}

func TestA28_EarlierUsesOfTheTransactionDoNotHideRetry(t *testing.T) {
	t.Run("by an outer middleware", func(t *testing.T) {
		b := newBench(t)
		getTx := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				_, err := uow.Tx[*sql.Tx](msg.Context())
				require.NoError(t, err)
				return next(msg)
			}
		}

		handler := afterChain(t, b, failingOnceAfter(writeEffect), getTx, retryOnce)

		require.ErrorContains(t, call(t, handler, "m"), insideTransaction)
		b.requireEffects(t)
	})

	t.Run("by the library, for a message that the handler ignores", func(t *testing.T) {
		b := newBench(t)
		handler := afterChain(t, b, func(msg *message.Message) error {
			if msg.UUID == "ignored" {
				return nil
			}
			return writeEffect(msg)
		}, retryOnce)

		require.NoError(t, call(t, handler, "ignored"))
		require.ErrorContains(t, call(t, handler, "m"), insideTransaction)
	})
}

func TestA28_PoisonQueueAfterTheChainLeavesTheMessageUnprocessed(t *testing.T) {
	t.Run("after a write", func(t *testing.T) {
		b := newBench(t)
		poison, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
		require.NoError(t, err)

		handler := afterChain(t, b, failingOnceAfter(writeEffect), poison)

		require.ErrorContains(t, call(t, handler, "m"), `middleware="PoisonQueue"`)
		b.requireEffects(t)
	})

	t.Run("before any use of the transaction", func(t *testing.T) {
		b := newBench(t)
		poisoned := &fake.Publisher{}
		poison, err := builtin.PoisonQueue(poisoned, "poison")
		require.NoError(t, err)
		handler := afterChain(t, b, failingOnceAfter(func(*message.Message) error { return nil }), poison)

		require.NoError(t, call(t, handler, "m"))
		require.Equal(t, 1, poisoned.Count())
		require.Len(t, b.deadRows(t), 1)
		b.requireEffects(t)

		require.NoError(t, call(t, handler, "m"), "the requeue")
		require.Equal(t, []string{"m"}, b.column(t, "SELECT message_id FROM inbox_messages WHERE state = 'p'"))
	})
}

func TestA28_RequeuedMessageIsPoisonedAgainForTheSameReason(t *testing.T) {
	b := newBench(t)
	poison, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
	require.NoError(t, err)

	handler := afterChain(t, b, failingOnceAfter(func(msg *message.Message) error {
		require.Equal(t, errPlanned.Error(), msg.Metadata.Get(builtin.ReasonForPoisonedKey))
		return nil
	}), poison)

	requeue := func() {
		msg := message.NewMessageWithContext(t.Context(), "m", nil)
		msg.Metadata.Set(builtin.ReasonForPoisonedKey, errPlanned.Error())
		_, err := handler(msg)
		require.NoError(t, err)
	}
	const processed = "SELECT message_id FROM inbox_messages WHERE state = 'p'"

	requeue()
	require.Empty(t, b.column(t, processed))

	requeue()
	require.Equal(t, []string{"m"}, b.column(t, processed))
}

func TestA28_PoisonQueueIsFoundAfterACleanRun(t *testing.T) {
	b := newBench(t)
	poison, err := builtin.PoisonQueue(&fake.Publisher{}, "poison")
	require.NoError(t, err)

	poisoning := poison(withoutOutput(failingOnceAfter(writeEffect)))
	handler := afterChain(t, b, func(msg *message.Message) error {
		if msg.UUID == "clean" {
			return writeEffect(msg)
		}
		_, err := poisoning(msg)
		return err
	})

	require.NoError(t, call(t, handler, "clean"))
	require.NoError(t, call(t, handler, "poisoned"))

	require.Len(t, b.deadRows(t), 1)
	b.requireEffects(t, "clean")
}

func TestA28_RetryThatRepeatsNoUseOfTheTransactionIsAllowed(t *testing.T) {
	t.Run("in Application, around a handler with a goroutine", func(t *testing.T) {
		b := newBench(t)
		b.cfg.Consumer = consumerNamed("consumer")
		handler := pipeline.Wrap(withoutOutput(failingOnceAfter(inGoroutine(writeEffect))), asChain(t, b, retryOnce))

		require.NoError(t, call(t, handler, "m"))
		b.requireEffects(t, "m")
	})

	t.Run("around a remote call", func(t *testing.T) {
		b := newBench(t)
		remoteCall := retryOnce(withoutOutput(failingOnceAfter(func(*message.Message) error { return nil })))
		handler := afterChain(t, b, func(msg *message.Message) error {
			_, err := remoteCall(msg)
			return errors.Join(err, writeEffect(msg))
		})

		require.NoError(t, call(t, handler, "m"))
		b.requireEffects(t, "m")
	})

	t.Run("around a transaction on another database", func(t *testing.T) {
		b := newBench(t)
		other := newBench(t)
		handler := afterChain(t, b, func(msg *message.Message) error {
			return other.work.Do(msg.Context(), func(ctx context.Context) error {
				return writeEffect(message.NewMessageWithContext(ctx, msg.UUID, nil))
			})
		}, retryOnce)

		require.NoError(t, call(t, handler, "m"))
		require.Equal(t, []string{"m"}, other.column(t, "SELECT name FROM effects"))
	})
}

func TestA28_ChainFailsOnlyTheHandlerWithRetryInside(t *testing.T) {
	b := newBench(t)
	b.cfg.Consumer = consumerNamed("consumer")
	chain := b.fullChain(t)

	require.Error(t, call(t, pipeline.Wrap(retryOnce(withoutOutput(writeEffect)), chain), "rejected"))
	require.NoError(t, call(t, pipeline.Wrap(withoutOutput(writeEffect), chain), "m"))

	b.requireEffects(t, "m")
}

func TestA28_RetryAfterTheChainCanBeAccepted(t *testing.T) {
	b := newBench(t)
	chain := b.fullChain(t, func(cfg *middleware.ChainConfig) { cfg.AcceptWarnings = []string{insideTransaction} })

	startRouter(t, writeEffect, append(chain, retryOnce)...).requireAcked(t, "m")

	b.requireEffects(t, "m")
}

func TestA28_ChainRejectsDeduplicator(t *testing.T) {
	const event = "deduplicator_drops_retries"

	t.Run("in Application", func(t *testing.T) {
		cfg := middleware.ChainConfig{
			Inbox:       newBench(t).store,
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
		b := newBench(t)
		handler := afterChain(t, b, mustNotRun(t), new(builtin.Deduplicator).Middleware)

		require.ErrorContains(t, call(t, handler, "m"), event)
	})

	t.Run("after the chain and another middleware", func(t *testing.T) {
		b := newBench(t)
		handler := afterChain(t, b, failingOnceAfter(writeEffect), builtin.Recoverer, new(builtin.Deduplicator).Middleware)

		require.ErrorContains(t, call(t, handler, "m"), event)
		b.requireEffects(t)
	})
}
