package middleware_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// These tests cover the failures that a middleware could hide, in a Chain and in middlewares that are assembled by hand.
// The table of scenarios in tests/e2e/paths covers the router.

// An assembly returns the library's middlewares around those of the application. Its dead hook fails the test.
type assembly func(t *testing.T, b *bench, application ...message.HandlerMiddleware) []message.HandlerMiddleware

func forbiddenHook(t *testing.T) middleware.DeadHook {
	return func(_ context.Context, dead inbox.Dead) error {
		t.Errorf("the dead hook ran for %q: %s", dead.MessageID, dead.Error)
		return nil
	}
}

func asChain(t *testing.T, b *bench, application ...message.HandlerMiddleware) []message.HandlerMiddleware {
	return b.fullChain(t, func(cfg *middleware.ChainConfig) {
		cfg.Application = application
		cfg.Outbox = outboxstore.New(b.work)
		cfg.OnDead = forbiddenHook(t)
		cfg.Policy.Pauses = []time.Duration{}
	})
}

func byHand(t *testing.T, b *bench, application ...message.HandlerMiddleware) []message.HandlerMiddleware {
	outer := []message.HandlerMiddleware{
		middleware.Attempts(b.store, middleware.AttemptsConfig{InboxConfig: b.cfg, OnDead: forbiddenHook(t)}),
		middleware.Retry(middleware.RetryConfig{Interval: time.Millisecond}, b.cfg),
	}
	inner := []message.HandlerMiddleware{
		middleware.UnitOfWork(b.work, b.uowCfg),
		middleware.Inbox(b.store, b.cfg),
		middleware.Outbox(outboxstore.New(b.work)),
	}
	return slices.Concat(outer, application, inner)
}

// inEachAssembly runs test with a new bench for each assembly.
func inEachAssembly(t *testing.T, test func(*testing.T, *bench, assembly)) {
	for name, assemble := range map[string]assembly{"chain": asChain, "by hand": byHand} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.cfg.Consumer = consumerNamed("consumer")
			test(t, b, assemble)
		})
	}
}

func (b *bench) deadRows(t *testing.T) []inboxstore.DeadRow {
	rows, err := b.store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	return rows
}

// replayAndDrain replays the dead messages through handler, and waits until the inbox stores no unfinished message.
func (b *bench) replayAndDrain(t *testing.T, handler message.NoPublishHandlerFunc, middlewares []message.HandlerMiddleware) {
	_, err := b.store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	b.deliverStored(t, handler, middlewares)
	testutil.Eventually(t, "the replays", func() bool { return b.column(t, `SELECT seq FROM inbox_stored`) == nil })
}

// deliverStored starts a router that delivers the consumer's stored messages.
func (b *bench) deliverStored(t *testing.T, handler message.NoPublishHandlerFunc, middlewares []message.HandlerMiddleware) {
	stored, err := inboxstore.NewSubscriber(b.store, inboxstore.SubscriberConfig{Consumer: "consumer"})
	require.NoError(t, err)
	closeAtCleanup(t, stored)

	r, err := message.NewRouter(message.RouterConfig{CloseTimeout: longWait}, nil)
	require.NoError(t, err)
	r.AddMiddleware(middlewares...)
	r.AddNoPublisherHandler("stored", "topic", stored, handler)
	testutil.Run(t, r)
}

func idFromHeader(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		msg.UUID = msg.Metadata.Get("event")
		return next(msg)
	}
}

func writeAndFail(msg *message.Message) error { return errors.Join(writeEffect(msg), errPlanned) }

var ignorePlanned = builtin.NewIgnoreErrors([]error{errPlanned}).Middleware

func TestA28_ChangedIDsAreDeadUntilMessageIDComputesThem(t *testing.T) {
	for _, delivered := range []string{"", "order"} {
		t.Run(fmt.Sprintf("delivered as %q", delivered), func(t *testing.T) {
			inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
				s := startRouter(t, mustNotRun(t), assemble(t, b, idFromHeader)...)
				for _, event := range []string{"placed", "paid", "paid"} { // only the metadata tells them apart
					msg := message.NewMessage(delivered, []byte("17"))
					msg.Metadata.Set("event", event)
					require.True(t, s.deliver(t, msg))
				}

				require.Contains(t, b.deadRows(t)[0].LastError, "compute the ID from the delivered message in MessageID")

				b.cfg.MessageID = func(msg *message.Message) string { return msg.Metadata.Get("event") }
				b.replayAndDrain(t, writeEffect, assemble(t, b, idFromHeader))
				require.ElementsMatch(t, []string{"placed", "paid"}, b.column(t, `SELECT name FROM effects`))
			})
		})
	}
}

func TestA28_ChangedIDOfAnErasedMessageIsNotStored(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		startRouter(t, writeEffect, assemble(t, b)...).requireAcked(t, "m")
		_, err := b.store.Erase(t.Context(), inbox.Erasure{Consumer: "consumer", MessageID: "m"})
		require.NoError(t, err)

		startRouter(t, mustNotRun(t), assemble(t, b, idFromHeader)...).requireAcked(t, "m")

		require.Empty(t, b.deadRows(t))
	})
}

func TestA28_SwallowedErrorIsDeadIfWorkIsLost(t *testing.T) {
	tests := map[string]struct {
		handler  message.HandlerFunc
		wantDead int
	}{
		"no effect": {handler: returning(errPlanned)},
		"write": {
			handler: func(msg *message.Message) ([]*message.Message, error) {
				require.NoError(t, writeEffect(msg))
				return nil, errPlanned
			},
			wantDead: 1,
		},
		"returned message": {
			handler: func(*message.Message) ([]*message.Message, error) {
				return message.Messages{message.NewMessage("event", nil)}, errPlanned
			},
			wantDead: 1,
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
				handler := pipeline.Wrap(test.handler, assemble(t, b, ignorePlanned))

				require.NoError(t, call(t, handler, "m"))

				require.Len(t, b.deadRows(t), test.wantDead)
				b.requireEffects(t)
			})
		})
	}
}

// A message that was requeued from the poison topic arrives with the reason of its earlier failure.
func TestA28_EarlierPoisonReasonDoesNotExcuseASwallowedError(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		s := startRouter(t, func(msg *message.Message) error {
			require.NoError(t, writeEffect(msg))
			return errPlanned
		}, assemble(t, b, ignorePlanned)...)

		msg := message.NewMessage("m", nil)
		msg.Metadata.Set(builtin.ReasonForPoisonedKey, "an earlier failure")
		require.True(t, s.deliver(t, msg))

		require.Len(t, b.deadRows(t), 1)
	})
}

func TestA28_ReplayAfterTheCommitSkipsTheHandlerEvenAfterAPurge(t *testing.T) {
	indexing := func(result error, indexed chan<- string) message.HandlerMiddleware {
		return func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if _, err := next(msg); err != nil {
					return nil, err
				}
				if result == nil {
					indexed <- msg.UUID
				}
				return nil, result
			}
		}
	}

	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		startRouter(t, writeEffect, assemble(t, b, indexing(errPlanned, nil))...).requireAcked(t, "m")
		_, err := b.store.Purge(t.Context(), inboxstore.Retention{Processed: time.Nanosecond}, 100)
		require.NoError(t, err)

		// Not even another MessageID function makes the replay a new message.
		indexed := make(chan string, 1)
		b.cfg.MessageID = func(msg *message.Message) string { return "new/" + msg.UUID }
		b.replayAndDrain(t, mustNotRun(t), assemble(t, b, indexing(nil, indexed)))

		require.Equal(t, "m", testutil.Receive(t, "the middleware's work", indexed))
		b.requireEffects(t, "m")
	})
}

func TestA28_DeduplicatorDoesNotHideAFailureAfterTheCommit(t *testing.T) {
	failAfterward := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			_, err := next(msg)
			return nil, errors.Join(err, errPlanned)
		}
	}

	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		// The function hides the Deduplicator from the chain, which would reject it.
		deduplicate := func(next message.HandlerFunc) message.HandlerFunc { return new(builtin.Deduplicator).Middleware(next) }

		startRouter(t, writeEffect, assemble(t, b, deduplicate, failAfterward)...).requireAcked(t, "m")

		require.Len(t, b.deadRows(t), 1)
		b.requireEffects(t, "m")
	})
}

func TestA28_SwallowedErrorIsDeadIfAnEarlierRunHasLostWork(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		hasWritten := false
		writeOnce := func(msg *message.Message) error {
			if !hasWritten {
				hasWritten = true
				require.NoError(t, writeEffect(msg))
			}
			return errPlanned
		}

		retry := builtin.Retry{MaxRetries: 1}.Middleware
		startRouter(t, writeOnce, assemble(t, b, ignorePlanned, retry)...).requireAcked(t, "m")

		require.Len(t, b.deadRows(t), 1)
	})
}

func TestA9_NackAfterTheHandlersOwnCommitIsDead(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		commitAndNack := func(msg *message.Message) error {
			tx, err := uow.Tx[*sql.Tx](msg.Context())
			require.NoError(t, err)

			defer msg.Nack()
			return errors.Join(writeEffect(msg), tx.Commit())
		}

		require.NoError(t, call(t, pipeline.Wrap(withoutOutput(commitAndNack), assemble(t, b)), "m"))

		require.Len(t, b.deadRows(t), 1)
		b.requireEffects(t, "m")
	})
}

func TestA9_MiddlewaresSeeNoSuccessAfterTheHandlerCommitsAndFails(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
		var results []error
		retryAndRecord := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				for range 2 {
					_, err := next(msg)
					results = append(results, err)
				}
				return nil, errors.New("a middleware has replaced the error")
			}
		}
		s := startRouter(t, func(msg *message.Message) error {
			tx, err := uow.Tx[*sql.Tx](msg.Context())
			require.NoError(t, err)
			return errors.Join(writeEffect(msg), tx.Commit(), errPlanned)
		}, assemble(t, b, retryAndRecord)...)

		s.requireAcked(t, "m")

		require.Len(t, results, 2)
		require.NotContains(t, results, nil)
		require.Len(t, b.deadRows(t), 1)
		b.requireEffects(t, "m")
	})
}

func TestA28_FailureAfterAnEarlyAckIsDead(t *testing.T) {
	behindAck := func(middlewares []message.HandlerMiddleware) []message.HandlerMiddleware {
		return append([]message.HandlerMiddleware{builtin.InstantAck}, middlewares...)
	}

	t.Run("broker's message", func(t *testing.T) {
		inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
			failing := pipeline.Wrap(withoutOutput(writeAndFail), behindAck(assemble(t, b)))
			require.ErrorIs(t, call(t, failing, "m"), errPlanned, "an outer retry needs the error")
			require.Len(t, b.deadRows(t), 1)

			succeeding := pipeline.Wrap(withoutOutput(writeEffect), behindAck(assemble(t, b)))
			require.NoError(t, call(t, succeeding, "m"))
			require.Empty(t, b.deadRows(t))
			b.requireEffects(t, "m")
		})
	})

	t.Run("the ack cancels the context", func(t *testing.T) {
		inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()

			handler := pipeline.Wrap(withoutOutput(mustNotRun(t)), behindAck(assemble(t, b)))
			_, err := handler(message.NewMessageWithContext(ctx, "m", nil))

			require.Error(t, err)
			require.Len(t, b.deadRows(t), 1)
		})
	})

	t.Run("a shutdown interrupts the work after the commit", func(t *testing.T) {
		b := newBench(t)
		b.cfg.Consumer = consumerNamed("consumer")

		ctx, shutDown := context.WithCancel(t.Context())
		defer shutDown()
		interrupted := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				_, err := next(msg)
				require.NoError(t, err)

				shutDown()
				return nil, ctx.Err()
			}
		}

		handler := pipeline.Wrap(withoutOutput(writeEffect), behindAck(asChain(t, b, interrupted)))
		_, _ = handler(message.NewMessageWithContext(ctx, "m", nil))

		require.Len(t, b.deadRows(t), 1)
	})

	t.Run("the pause outlasts the hold", func(t *testing.T) {
		b := newBench(t)
		b.cfg.Consumer = consumerNamed("consumer")
		_, err := b.store.Pause(t.Context(), inbox.Pause{Name: "consumer"})
		require.NoError(t, err)

		chain := b.fullChain(t, func(cfg *middleware.ChainConfig) { cfg.Policy.Hold = time.Millisecond })
		require.Error(t, call(t, pipeline.Wrap(withoutOutput(mustNotRun(t)), behindAck(chain)), "m"))

		require.Len(t, b.deadRows(t), 1)
	})

	t.Run("accepted message", func(t *testing.T) {
		inEachAssembly(t, func(t *testing.T, b *bench, assemble assembly) {
			envelope := outboxstore.Envelope{Topic: "topic", Message: message.NewMessage("m", []byte("17"))}
			_, err := b.store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "consumer", Envelope: envelope})
			require.NoError(t, err)

			// The subscriber finishes the row on the ack, and then cancels the message's context.
			afterTheAck := func(next message.HandlerFunc) message.HandlerFunc {
				return builtin.InstantAck(func(msg *message.Message) ([]*message.Message, error) {
					<-msg.Context().Done()
					return next(msg)
				})
			}
			b.deliverStored(t, mustNotRun(t), append([]message.HandlerMiddleware{afterTheAck}, assemble(t, b)...))

			testutil.EventuallyEqual(t, "the dead rows", 1, func() int { return len(b.deadRows(t)) })
		})
	})
}

func TestB14_RejectedProgramRunsNoDeadHook(t *testing.T) {
	dropContext := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) { return next(msg.Copy()) }
	}
	returnsEvent := func(*message.Message) ([]*message.Message, error) {
		return message.Messages{message.NewMessage("event", nil)}, nil
	}

	for name, change := range map[string]func(*middleware.ChainConfig){
		"output without an outbox":       func(cfg *middleware.ChainConfig) { cfg.Outbox = nil },
		"output without a publish topic": func(*middleware.ChainConfig) {},
		"middleware drops the context":   func(cfg *middleware.ChainConfig) { cfg.Application = append(cfg.Application, dropContext) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.cfg.Consumer = consumerNamed("consumer")
			chain := b.fullChain(t, func(cfg *middleware.ChainConfig) {
				cfg.Outbox = outboxstore.New(b.work)
				cfg.OnDead = forbiddenHook(t)
				cfg.Policy = middleware.RetryPolicy{Pauses: []time.Duration{}, MaxAttempts: 1}
			}, change)

			require.NoError(t, call(t, pipeline.Wrap(returnsEvent, chain), "m"))

			require.Len(t, b.deadRows(t), 1)
		})
	}
}
