package attempts_test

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
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// These tests cover the failures that a middleware could hide, in a Chain and in middlewares that are assembled by hand.
// The table of scenarios in tests/e2e/paths covers the router.

// An assembly returns the library's middlewares around those of the application. Its dead hook fails the test.
type assembly func(t *testing.T, b *stagetest.Bench, application ...message.HandlerMiddleware) []message.HandlerMiddleware

func byHand(t *testing.T, b *stagetest.Bench, application ...message.HandlerMiddleware) []message.HandlerMiddleware {
	outer := []message.HandlerMiddleware{
		middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config, OnDead: stagetest.ForbiddenHook(t)}),
		middleware.Retry(middleware.RetryConfig{Interval: time.Millisecond}, b.Config),
	}
	inner := []message.HandlerMiddleware{
		middleware.UnitOfWork(b.Work, b.TxConfig),
		middleware.Inbox(b.Store, b.Config),
		middleware.Outbox(outboxstore.New(b.Work)),
	}
	return slices.Concat(outer, application, inner)
}

// inEachAssembly runs test with a new bench for each assembly.
func inEachAssembly(t *testing.T, test func(*testing.T, *stagetest.Bench, assembly)) {
	for name, assemble := range map[string]assembly{"chain": stagetest.AsChain, "by hand": byHand} {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBench(t)
			b.Config.Consumer = stagetest.ConsumerNamed("consumer")
			test(t, b, assemble)
		})
	}
}

func idFromHeader(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		msg.UUID = msg.Metadata.Get("event")
		return next(msg)
	}
}

func writeAndFail(msg *message.Message) error {
	return errors.Join(stagetest.WriteEffect(msg), stagetest.ErrPlanned)
}

var ignorePlanned = builtin.NewIgnoreErrors([]error{stagetest.ErrPlanned}).Middleware

func TestA28_ChangedIDsAreDeadUntilMessageIDComputesThem(t *testing.T) {
	for _, delivered := range []string{"", "order"} {
		t.Run(fmt.Sprintf("delivered as %q", delivered), func(t *testing.T) {
			inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
				s := stagetest.StartRouter(t, stagetest.MustNotRun(t), assemble(t, b, idFromHeader)...)
				for _, event := range []string{"placed", "paid", "paid"} { // only the metadata tells them apart
					msg := message.NewMessage(delivered, []byte("17"))
					msg.Metadata.Set("event", event)
					require.True(t, s.Deliver(t, msg))
				}

				require.Contains(t, b.DeadRows(t)[0].LastError, "compute the ID from the delivered message in MessageID")

				b.Config.MessageID = func(msg *message.Message) string { return msg.Metadata.Get("event") }
				b.ReplayAndDrain(t, stagetest.WriteEffect, assemble(t, b, idFromHeader))
				require.ElementsMatch(t, []string{"placed", "paid"}, b.Column(t, `SELECT name FROM effects`))
			})
		})
	}
}

func TestA28_ChangedIDOfAnErasedMessageIsNotStored(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
		stagetest.StartRouter(t, stagetest.WriteEffect, assemble(t, b)...).RequireAcked(t, "m")
		_, err := b.Store.Erase(t.Context(), inbox.Erasure{Consumer: "consumer", MessageID: "m"})
		require.NoError(t, err)

		stagetest.StartRouter(t, stagetest.MustNotRun(t), assemble(t, b, idFromHeader)...).RequireAcked(t, "m")

		require.Empty(t, b.DeadRows(t))
	})
}

func TestA28_SwallowedErrorIsDeadIfWorkIsLost(t *testing.T) {
	tests := map[string]struct {
		handler  message.HandlerFunc
		wantDead int
	}{
		"no effect": {handler: stagetest.Returning(stagetest.ErrPlanned)},
		"write": {
			handler: func(msg *message.Message) ([]*message.Message, error) {
				require.NoError(t, stagetest.WriteEffect(msg))
				return nil, stagetest.ErrPlanned
			},
			wantDead: 1,
		},
		"returned message": {
			handler: func(*message.Message) ([]*message.Message, error) {
				return message.Messages{message.NewMessage("event", nil)}, stagetest.ErrPlanned
			},
			wantDead: 1,
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
				handler := pipeline.Wrap(test.handler, assemble(t, b, ignorePlanned))

				require.NoError(t, stagetest.Call(t, handler, "m"))

				require.Len(t, b.DeadRows(t), test.wantDead)
				b.RequireEffects(t)
			})
		})
	}
}

// A message that was requeued from the poison topic arrives with the reason of its earlier failure.
func TestA28_EarlierPoisonReasonDoesNotExcuseASwallowedError(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
		s := stagetest.StartRouter(t, func(msg *message.Message) error {
			require.NoError(t, stagetest.WriteEffect(msg))
			return stagetest.ErrPlanned
		}, assemble(t, b, ignorePlanned)...)

		msg := message.NewMessage("m", nil)
		msg.Metadata.Set(builtin.ReasonForPoisonedKey, "an earlier failure")
		require.True(t, s.Deliver(t, msg))

		require.Len(t, b.DeadRows(t), 1)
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

	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
		stagetest.StartRouter(t, stagetest.WriteEffect, assemble(t, b, indexing(stagetest.ErrPlanned, nil))...).RequireAcked(t, "m")
		_, err := b.Store.Purge(t.Context(), inboxstore.Retention{Processed: time.Nanosecond}, 100)
		require.NoError(t, err)

		// Not even another MessageID function makes the replay a new message.
		indexed := make(chan string, 1)
		b.Config.MessageID = func(msg *message.Message) string { return "new/" + msg.UUID }
		b.ReplayAndDrain(t, stagetest.MustNotRun(t), assemble(t, b, indexing(nil, indexed)))

		require.Equal(t, "m", testutil.Receive(t, "the middleware's work", indexed))
		b.RequireEffects(t, "m")
	})
}

func TestA28_DeduplicatorDoesNotHideAFailureAfterTheCommit(t *testing.T) {
	failAfterward := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			_, err := next(msg)
			return nil, errors.Join(err, stagetest.ErrPlanned)
		}
	}

	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
		// The function hides the Deduplicator from the chain, which would reject it.
		deduplicate := func(next message.HandlerFunc) message.HandlerFunc { return new(builtin.Deduplicator).Middleware(next) }

		stagetest.StartRouter(t, stagetest.WriteEffect, assemble(t, b, deduplicate, failAfterward)...).RequireAcked(t, "m")

		require.Len(t, b.DeadRows(t), 1)
		b.RequireEffects(t, "m")
	})
}

func TestA28_SwallowedErrorIsDeadIfAnEarlierRunHasLostWork(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
		hasWritten := false
		writeOnce := func(msg *message.Message) error {
			if !hasWritten {
				hasWritten = true
				require.NoError(t, stagetest.WriteEffect(msg))
			}
			return stagetest.ErrPlanned
		}

		retry := builtin.Retry{MaxRetries: 1}.Middleware
		stagetest.StartRouter(t, writeOnce, assemble(t, b, ignorePlanned, retry)...).RequireAcked(t, "m")

		require.Len(t, b.DeadRows(t), 1)
	})
}

func TestA9_NackAfterTheHandlersOwnCommitIsDead(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
		commitAndNack := func(msg *message.Message) error {
			tx, err := uow.Tx[*sql.Tx](msg.Context())
			require.NoError(t, err)

			defer msg.Nack()
			return errors.Join(stagetest.WriteEffect(msg), tx.Commit())
		}

		require.NoError(t, stagetest.Call(t, pipeline.Wrap(stagetest.WithoutOutput(commitAndNack), assemble(t, b)), "m"))

		require.Len(t, b.DeadRows(t), 1)
		b.RequireEffects(t, "m")
	})
}

func TestA9_MiddlewaresSeeNoSuccessAfterTheHandlerCommitsAndFails(t *testing.T) {
	inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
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
		s := stagetest.StartRouter(t, func(msg *message.Message) error {
			tx, err := uow.Tx[*sql.Tx](msg.Context())
			require.NoError(t, err)
			return errors.Join(stagetest.WriteEffect(msg), tx.Commit(), stagetest.ErrPlanned)
		}, assemble(t, b, retryAndRecord)...)

		s.RequireAcked(t, "m")

		require.Len(t, results, 2)
		require.NotContains(t, results, nil)
		require.Len(t, b.DeadRows(t), 1)
		b.RequireEffects(t, "m")
	})
}

func TestA28_FailureAfterAnEarlyAckIsDead(t *testing.T) {
	behindAck := func(middlewares []message.HandlerMiddleware) []message.HandlerMiddleware {
		return append([]message.HandlerMiddleware{builtin.InstantAck}, middlewares...)
	}

	t.Run("broker's message", func(t *testing.T) {
		inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
			failing := pipeline.Wrap(stagetest.WithoutOutput(writeAndFail), behindAck(assemble(t, b)))
			require.ErrorIs(t, stagetest.Call(t, failing, "m"), stagetest.ErrPlanned, "an outer retry needs the error")
			require.Len(t, b.DeadRows(t), 1)

			succeeding := pipeline.Wrap(stagetest.WithoutOutput(stagetest.WriteEffect), behindAck(assemble(t, b)))
			require.NoError(t, stagetest.Call(t, succeeding, "m"))
			require.Empty(t, b.DeadRows(t))
			b.RequireEffects(t, "m")
		})
	})

	t.Run("the ack cancels the context", func(t *testing.T) {
		inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()

			handler := pipeline.Wrap(stagetest.WithoutOutput(stagetest.MustNotRun(t)), behindAck(assemble(t, b)))
			_, err := handler(message.NewMessageWithContext(ctx, "m", nil))

			require.Error(t, err)
			require.Len(t, b.DeadRows(t), 1)
		})
	})

	t.Run("a shutdown interrupts the work after the commit", func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.Config.Consumer = stagetest.ConsumerNamed("consumer")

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

		handler := pipeline.Wrap(stagetest.WithoutOutput(stagetest.WriteEffect), behindAck(stagetest.AsChain(t, b, interrupted)))
		_, _ = handler(message.NewMessageWithContext(ctx, "m", nil))

		require.Len(t, b.DeadRows(t), 1)
	})

	t.Run("the pause outlasts the hold", func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.Config.Consumer = stagetest.ConsumerNamed("consumer")
		_, err := b.Store.Pause(t.Context(), inbox.Pause{Name: "consumer"})
		require.NoError(t, err)

		chain := b.FullChain(t, func(cfg *middleware.ChainConfig) { cfg.Policy.Hold = time.Millisecond })
		require.Error(t, stagetest.Call(t, pipeline.Wrap(stagetest.WithoutOutput(stagetest.MustNotRun(t)), behindAck(chain)), "m"))

		require.Len(t, b.DeadRows(t), 1)
	})

	t.Run("accepted message", func(t *testing.T) {
		inEachAssembly(t, func(t *testing.T, b *stagetest.Bench, assemble assembly) {
			envelope := outboxstore.Envelope{Topic: "topic", Message: message.NewMessage("m", []byte("17"))}
			_, err := b.Store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "consumer", Envelope: envelope})
			require.NoError(t, err)

			// The subscriber finishes the row on the ack, and then cancels the message's context.
			afterTheAck := func(next message.HandlerFunc) message.HandlerFunc {
				return builtin.InstantAck(func(msg *message.Message) ([]*message.Message, error) {
					<-msg.Context().Done()
					return next(msg)
				})
			}
			b.DeliverStored(t, stagetest.MustNotRun(t), append([]message.HandlerMiddleware{afterTheAck}, assemble(t, b)...))

			testutil.EventuallyEqual(t, "the dead rows", 1, func() int { return len(b.DeadRows(t)) })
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
			b := stagetest.NewBench(t)
			b.Config.Consumer = stagetest.ConsumerNamed("consumer")
			chain := b.FullChain(t, func(cfg *middleware.ChainConfig) {
				cfg.Outbox = outboxstore.New(b.Work)
				cfg.OnDead = stagetest.ForbiddenHook(t)
				cfg.Policy = middleware.RetryPolicy{Pauses: []time.Duration{}, MaxAttempts: 1}
			}, change)

			require.NoError(t, stagetest.Call(t, pipeline.Wrap(returnsEvent, chain), "m"))

			require.Len(t, b.DeadRows(t), 1)
		})
	}
}
