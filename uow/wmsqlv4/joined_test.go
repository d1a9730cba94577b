package wmsqlv4_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

var errPlanned = errors.New("planned")

// troubles lists the ways in which a handler can misbehave. Each occurs in the first run for the second of three
// messages, after the effect is written.
var troubles = []struct {
	name     string
	deadline time.Duration
	do       func(ctx context.Context, tx transaction) error
}{
	{"fails", time.Minute, func(context.Context, transaction) error { return errPlanned }},
	{"fails, without a deadline", 0, func(context.Context, transaction) error { return errPlanned }},
	{"panics", time.Minute, func(context.Context, transaction) error { panic("planned") }},
	{"bad statement", time.Minute, func(ctx context.Context, tx transaction) error {
		return tx.exec(ctx, `INSERT INTO no_such_table VALUES (1)`)
	}},
	{"bad statement, its error swallowed", time.Minute, func(ctx context.Context, tx transaction) error {
		_ = tx.exec(ctx, `INSERT INTO no_such_table VALUES (1)`)
		return nil
	}},
	{"waits until its context ends", 2 * time.Second, func(ctx context.Context, _ transaction) error {
		<-ctx.Done()
		return nil
	}},
	{"its context ends within a statement", 2 * time.Second, func(ctx context.Context, tx transaction) error {
		return tx.exec(ctx, `SELECT pg_sleep(60)`)
	}},
	{"goes on writing past its deadline", 2 * time.Second, func(_ context.Context, tx transaction) error {
		for tx.exec(context.Background(), `UPDATE effects SET topic = topic WHERE topic = 'none'`) == nil {
			time.Sleep(time.Millisecond) // the pace of a handler that ignores its context
		}
		return nil
	}},
	{"rolls the transaction back", time.Minute, func(_ context.Context, tx transaction) error { return tx.rollback() }},
	{"commits the transaction", time.Minute, func(_ context.Context, tx transaction) error { return tx.commit() }},
	{"rolls the transaction back by SQL", time.Minute, func(ctx context.Context, tx transaction) error {
		return tx.exec(ctx, `ROLLBACK`)
	}},
	{"loses its connection", time.Minute, func(ctx context.Context, tx transaction) error {
		return tx.exec(ctx, `SELECT pg_terminate_backend(pg_backend_pid())`)
	}},
}

// A16: however a handler fails in a watermill-sql v4 transaction, each message of the fetched batch takes effect
// exactly once, with every driver.
func TestA16_JoinedHandlerHasOneEffect(t *testing.T) {
	for name, w := range ways {
		t.Run(name, func(t *testing.T) {
			all := newSite(t)
			for i, trouble := range troubles {
				t.Run(trouble.name, func(t *testing.T) {
					t.Parallel()

					s := all
					s.topic = fmt.Sprint("orders_", i)
					s.publish(t, standardSchema, s.id(0), s.id(1), s.id(2))

					var runs atomic.Int32
					log, _ := s.consume(t, w, standardSchema, trouble.deadline, func(msg *message.Message) error {
						tx, err := w.tx(msg.Context())
						if err != nil {
							return err
						}

						if err = effect(msg, tx); err != nil {
							return err
						}

						if msg.UUID == s.id(1) && runs.Add(1) == 1 {
							return trouble.do(msg.Context(), tx)
						}

						return nil
					})

					s.awaitOffset(t, 3, log)
					s.requireOnce(t, 3)
					require.Zero(t, log.Count("error", "Joiner")+log.Count("error", "SubscribeBatchSize"), "%s", log)
				})
			}
		})
	}
}
