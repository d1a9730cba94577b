//go:build extended

package throttle

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB18_DeathFreesOnlyAnIntakeWithoutOtherEffects(t *testing.T) {
	const once, twice = 1, 2

	handlers := map[string]struct {
		handle           func(*wallet, *message.Message) error
		returnsOutput    bool
		needsTransaction bool
		wantRuns         int
	}{
		"only an intake": {wantRuns: twice, handle: (*wallet).intake},
		"two intakes": {wantRuns: twice, handle: func(w *wallet, msg *message.Message) error {
			fee := throttle.Intake(w.inbox, consumer, func(e *outboxstore.Envelope) error {
				e.Message.UUID += "/fee"
				return nil
			})
			return errors.Join(w.intake(msg), fee(msg))
		}},
		"attempt number and an intake": {wantRuns: twice, handle: func(w *wallet, msg *message.Message) error {
			_, err := middleware.Attempt(msg.Context())
			return errors.Join(err, w.intake(msg))
		}},
		"function reads": {wantRuns: twice, handle: func(w *wallet, msg *message.Message) error {
			return w.intakeWith(msg, func(ctx context.Context) error { return w.run(ctx, readBalance) })
		}},
		"function reads with the handler's context": {wantRuns: twice, handle: func(w *wallet, msg *message.Message) error {
			return w.intakeWith(msg, func(context.Context) error { return w.run(msg.Context(), readBalance) })
		}},

		"write before the intake": {wantRuns: once, handle: func(w *wallet, msg *message.Message) error {
			return errors.Join(w.run(msg.Context(), debit), w.intake(msg))
		}},
		"write after the intake": {wantRuns: once, handle: func(w *wallet, msg *message.Message) error {
			return errors.Join(w.intake(msg), w.run(msg.Context(), debit))
		}},
		"publish after the intake": {wantRuns: once, handle: func(w *wallet, msg *message.Message) error {
			return errors.Join(w.intake(msg), w.publish(msg.Context()))
		}},
		"returned message": {wantRuns: once, returnsOutput: true, handle: (*wallet).intake},
		"after-commit callback": {wantRuns: once, needsTransaction: true, handle: func(w *wallet, msg *message.Message) error {
			return errors.Join(w.intake(msg), uow.AfterCommit(msg.Context(), func() {}))
		}},
		"function writes": {wantRuns: once, needsTransaction: true, handle: func(w *wallet, msg *message.Message) error {
			return w.intakeWith(msg, func(ctx context.Context) error { return w.run(ctx, debit) })
		}},
		"function publishes": {wantRuns: once, handle: func(w *wallet, msg *message.Message) error {
			return w.intakeWith(msg, w.publish)
		}},
	}

	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		w := newWallet(s)

		for name, test := range handlers {
			if test.needsTransaction && cfg.Mode == router.Leased {
				continue
			}

			w.add(name, cfg, func(msg *message.Message) (output []*message.Message, _ error) {
				if test.returnsOutput {
					output = append(output, message.NewMessage(watermill.NewULID(), nil))
				}
				return output, test.handle(w, msg)
			})

			require.Equal(t, test.wantRuns, w.runsAcrossADeath(t, name), name)
		}
	})
}

func TestB18_AmbientWritesBesideAnIntakeCommitOnce(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		w := newWallet(s)
		db := uow.Ambient(w.Work)
		t.Cleanup(func() { require.NoError(t, db.Close()) })

		w.add("writes", router.SubscriberConfig{}, func(msg *message.Message) ([]*message.Message, error) {
			_, err := db.ExecContext(msg.Context(), debit)
			return nil, errors.Join(err, w.intake(msg))
		})
		w.add("reads", router.SubscriberConfig{}, func(msg *message.Message) ([]*message.Message, error) {
			return nil, w.intakeWith(msg, func(ctx context.Context) error {
				return db.QueryRowContext(ctx, "SELECT count(*) FROM debits").Scan(new(int))
			})
		})

		require.Equal(t, 1, w.runsAcrossADeath(t, "writes"))
		require.Equal(t, 2, w.runsAcrossADeath(t, "reads"))
	})
}

func TestB18_WriteInADatabaseFunctionIsAnEffect(t *testing.T) {
	functions := map[string]string{
		dialect.Postgres.Name: "CREATE FUNCTION debit() RETURNS integer LANGUAGE sql AS 'INSERT INTO debits VALUES (1) RETURNING 1'",
		dialect.MySQL.Name:    "CREATE FUNCTION debit() RETURNS integer DETERMINISTIC BEGIN INSERT INTO debits VALUES (1); RETURN 1; END",
	}

	for _, d := range []dialect.Dialect{dialect.Postgres, dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			w := newWallet(newSite(t, d))
			w.exec(functions[d.Name])
			w.add("payouts", router.SubscriberConfig{}, func(msg *message.Message) ([]*message.Message, error) {
				return nil, w.intakeWith(msg, func(ctx context.Context) error { return w.run(ctx, "SELECT debit()") })
			})

			w.runsAcrossADeath(t, "payouts")

			require.Equal(t, 1, w.count("debits"))
		})
	}
}

func TestB18_BatchWritesBesideAnIntakeCommitOnce(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		w := newWallet(s)
		w.Router.AddBatchHandler("wallet", "payouts", w.Subscriber, router.BatchConfig{}, func(ctx context.Context, batch []*message.Message) ([]*message.Message, error) {
			for _, msg := range batch {
				if err := w.intake(msg); err != nil {
					return nil, err
				}
			}
			return nil, w.run(ctx, debit)
		})
		batch := []*message.Message{message.NewMessage("1", nil), message.NewMessage("2", nil)}

		require.ErrorIs(t, w.Deliver("payouts", batch...), errDeclined)
		require.NoError(t, w.Deliver("payouts", batch...))

		require.Equal(t, 1, w.count("debits"))
	})
}

// Without other effects, the intake drops its inbox row if the target already has the message.
func TestB18_WritesBesideASkippedMessageCommitOnce(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		w := newWallet(s)
		w.add("payouts", cfg, func(msg *message.Message) ([]*message.Message, error) {
			return nil, errors.Join(w.intake(msg), w.run(msg.Context(), debit))
		})
		scheduled := blocked("", "", 0)
		s.accept(scheduled)

		require.NoError(t, w.Deliver("payouts", scheduled[0].Message, scheduled[0].Message))

		require.Equal(t, 1, w.count("debits"))
	})
}

func TestB18_WritesBesideAnIntakeCommitOnceAcrossAReplayAndAGiveUp(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		s.exec("CREATE TABLE debits (amount integer)")
		w := &wallet{site: s, Harness: p.Harness, runs: map[string]int{}}
		p.Router.AddConsumerHandler("wallet", "payouts", p.Subscriber, func(msg *message.Message) error {
			return errors.Join(w.intake(msg), w.run(msg.Context(), debit))
		})
		payouts := []*message.Message{message.NewMessage("1", nil), message.NewMessage("2", nil)}

		p.fail(errUnavailable, "payouts", payouts...)
		require.Equal(t, 2, p.giveUpAll())
		require.NoError(t, p.Deliver("payouts", payouts...))
		require.Empty(t, s.started(), "the intake skips the duplicates of the dead payouts")

		replayed, err := s.inbox.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Equal(t, 2, replayed.Changed)
		require.NoError(t, p.Deliver("payouts", payouts...))

		require.Equal(t, []string{"1", "2"}, s.started())
		require.Equal(t, 2, s.count("debits"))
	})
}

// The first run has no effects, and stores a fee that is still waiting during the second run.
func TestB18_DeathOfAnEarlierRunsMessageDoesNotRepeatALaterWrite(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		w := newWallet(s)
		fee := throttle.Intake(w.inbox, consumer, func(e *outboxstore.Envelope) error {
			e.Message.UUID += "/fee"
			e.DueAt = time.Now().Add(time.Hour)
			return nil
		})
		w.add("payouts", cfg, func(msg *message.Message) ([]*message.Message, error) {
			var debitErr error
			if w.runs[msg.UUID] > 1 {
				debitErr = w.run(msg.Context(), debit)
			}
			return nil, errors.Join(debitErr, w.intake(msg), fee(msg))
		})

		require.Equal(t, 2, w.runsAcrossADeath(t, "payouts"))
		require.ErrorIs(t, w.Advance(2*time.Hour), errDeclined)
		require.NoError(t, w.Deliver("payouts", message.NewMessage("payouts", nil)))

		require.Equal(t, 1, w.count("debits"))
	})
}
