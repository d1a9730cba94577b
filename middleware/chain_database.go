package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/dbsettings"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// A router checks its database at startup. A [Chain] has no startup, and can be created before the migrations have run,
// so it makes those checks at its first delivery.

// databaseCheckTimeout limits one pass through the checks.
const databaseCheckTimeout = 30 * time.Second

// chainDatabaseCheck holds the deliveries of all handlers of a chain until its database has passed the checks once.
type chainDatabaseCheck struct {
	cfg      ChainConfig
	attempts pipeline.Attempts

	passed    atomic.Bool
	semaphore chan struct{} // lets one delivery repeat the checks; unlike a mutex, it lets the others stop waiting
}

func newChainDatabaseCheck(cfg ChainConfig, attempts pipeline.Attempts) *chainDatabaseCheck {
	(*single.TxConfig)(&cfg.Transaction).SetDefaults()
	return &chainDatabaseCheck{cfg: cfg, attempts: attempts, semaphore: make(chan struct{}, 1)}
}

// holdUntilPassed is the middleware. It runs outside the stages, so a held message spends no attempt, and is not stored
// and acked either: a database that fails the checks could lose it.
func (c *chainDatabaseCheck) holdUntilPassed(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if c.passed.Load() {
			return next(msg)
		}

		if err := c.await(msg); err != nil {
			c.attempts.KeepAcked(msg, err) // the broker does not redeliver a message that an outer middleware has acked
			return nil, err
		}

		return next(msg)
	}
}

// await repeats the checks until they pass. It returns a transient error if the delivery is canceled or the shutdown
// begins first.
func (c *chainDatabaseCheck) await(msg *message.Message) error {
	ctx := msg.Context()
	tx := &c.cfg.Transaction
	interrupted := fmt.Errorf("%w before the database had passed its checks", inbox.ErrInterrupted)

	select {
	case c.semaphore <- struct{}{}:
		defer func() { <-c.semaphore }()
	case <-ctx.Done():
		return interrupted
	case <-tx.Closing:
		return interrupted
	}

	for delay := tx.WaitInitial; !c.passed.Load(); delay = min(2*delay, tx.WaitMax) {
		err := c.check(ctx)
		if err == nil {
			c.passed.Store(true)
			return nil
		}
		if ctx.Err() != nil {
			return interrupted
		}

		c.logHeld(msg, delay, err)
		if !timeutil.Sleep(ctx, delay, tx.Closing) {
			return fmt.Errorf("%w: %w", interrupted, err)
		}
	}

	return nil
}

// check makes one pass through the checks, and logs the warnings if it succeeds. Unlike a router, it requires no
// privileges to write, because a chain uses only some of the tables.
func (c *chainDatabaseCheck) check(delivered context.Context) error {
	// The checks take only the cancellation from the delivery, whose context can carry a transaction.
	ctx, cancel := context.WithTimeout(context.Background(), databaseCheckTimeout)
	defer cancel()
	stop := context.AfterFunc(delivered, cancel)
	defer stop()

	// The subscribers' transactions may hold all connections of the pool until the checks have passed. Like the renewal
	// of a lease, the checks then use a connection outside the pool.
	if c.cfg.Transaction.Joiner != nil {
		ctx = connpool.ForLease(ctx, time.Second)
	}

	if err := c.cfg.Inbox.Check(ctx); err != nil {
		return err
	}
	if c.cfg.Outbox != nil {
		if err := c.cfg.Outbox.Check(ctx); err != nil {
			return err
		}
	}

	return c.checkSettings(ctx)
}

func (c *chainDatabaseCheck) checkSettings(ctx context.Context) error {
	logger := c.cfg.Logger
	report := dbsettings.Read(ctx, c.cfg.UnitOfWork)

	// A setting that the role cannot read is only logged, as in a router. An interrupted query is repeated.
	if report.Err != nil && (ctx.Err() != nil || c.isOutage(report.Err)) {
		return report.Err
	}

	rejection := report.Rejection(logger)
	if fields := report.MissingKeyIndex(); fields != nil && c.cfg.IdempotencyKey != nil {
		rejection = errors.Join(rejection, dbsettings.LogUnsafe.Err(logger, fields))
	}
	if rejection != nil {
		return rejection
	}

	report.Log(logger)
	return nil
}

func (c *chainDatabaseCheck) isOutage(err error) bool {
	return c.cfg.UnitOfWork.Class(err) == dialect.Infrastructure || dialect.Connection(err)
}

// logHeld logs why msg waits for another pass through the checks.
func (c *chainDatabaseCheck) logHeld(msg *message.Message, delay time.Duration, err error) {
	line := logDatabaseRejected
	if c.isOutage(err) {
		line = failure.LogDatabaseUnavailable
	}

	line.LogRepeating(c.cfg.Transaction.Logger, err, watermill.LogFields{
		"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
		"consumer":     deliveryConsumer(msg),
		"next_try_in":  delay.String(),
	})
}
