package ambient

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	violation = `INSERT INTO charges VALUES (NULL)`
	markPaid  = `UPDATE charges SET order_id = 'paid'`
)

var (
	postgresDrivers = []string{"postgres", "pgx", "pgxpool"}
	postgresSQL     = postgresDrivers[:2]
	nativeOnly      = postgresDrivers[2:]
)

var patterns = []pattern{
	// Code that needs no change.
	{name: "insert and update", pool: "paid", run: func(ctx context.Context, s *stage) error {
		return errors.Join(s.exec(ctx, insert("a")), s.exec(ctx, markPaid))
	}},
	{name: "write while reading", pool: "a b", run: func(ctx context.Context, s *stage) error {
		r := must(s.query(ctx, `SELECT 'a' UNION SELECT 'b'`))
		for order := ""; r.next(); {
			assert.NoError(s.t, r.scan(&order))
			assert.NoError(s.t, s.exec(ctx, insert(order)))
		}
		return r.close()
	}},
	{name: "goroutine", pool: "a", run: func(ctx context.Context, s *stage) error {
		return inGoroutine(func() error { return s.exec(ctx, insert("a")) })
	}},
	{name: "get or create", drivers: sqlDrivers, pool: "a", run: func(ctx context.Context, s *stage) error {
		assert.ErrorIs(s.t, s.std.QueryRowContext(ctx, selectCharges).Scan(new(string)), sql.ErrNoRows)
		return s.exec(ctx, insert("a"))
	}},
	{name: "returned error", pool: "failed", run: func(ctx context.Context, s *stage) error { return s.exec(ctx, violation) }},
	{name: "detached audit", pool: "audit failed", run: func(ctx context.Context, s *stage) error {
		return cmp.Or(s.save(uow.Detach(ctx), "audit"), errInjected)
	}},
	{name: "sqlx", drivers: sqlDrivers, pool: "a", run: func(ctx context.Context, s *stage) error {
		return sqlxRepository(sqlx.NewDb(s.std, s.driver))(ctx, "a")
	}},
	{name: "sqlc", drivers: nativeOnly, pool: "a", run: func(ctx context.Context, s *stage) error { return sqlcRepository(s.pgx)(ctx, "a") }},
	{name: "bun", drivers: postgresSQL, pool: "a", events: "commit", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		return bunRepository(s.std, "postgres")(ctx, "a")
	}},
	{name: "GORM", drivers: postgresSQL, pool: "a", events: "commit", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		return must(gormRepository(s.std, "postgres", true))(ctx, "a")
	}},
	{name: "batch and copy", drivers: nativeOnly, pool: "a b c", run: func(ctx context.Context, s *stage) error {
		assert.NoError(s.t, s.batch(ctx, insert("a")).Close())
		must(s.pgx.CopyFrom(ctx, pgx.Identifier{"charges"}, []string{"order_id"}, pgx.CopyFromRows([][]any{{"b"}})))
		return s.exec(ctx, insert("c"))
	}},

	// Locks.
	{name: "mutex around a transaction", pool: "payout", ambient: "payout payout", events: "commit", run: func(ctx context.Context, s *stage) error {
		var mu sync.Mutex
		return thenRequest(ctx, func(ctx context.Context) error {
			mu.Lock()
			defer mu.Unlock()
			tx := must(s.begin(ctx))
			assert.NoError(s.t, tx.payOnce(ctx))
			s.site = nextLine()
			return tx.commit(ctx)
		})
	}},
	{name: "mutex around statements", pool: "payout", ambient: "payout payout", unseen: "A lock around statements", run: func(ctx context.Context, s *stage) error {
		var mu sync.Mutex
		return thenRequest(ctx, func(ctx context.Context) error {
			mu.Lock()
			defer mu.Unlock()
			return s.payOnce(ctx)
		})
	}},
	{name: "advisory lock", drivers: postgresSQL, pool: "payout", ambient: "payout payout", events: "conn", run: func(ctx context.Context, s *stage) error {
		return thenRequest(ctx, func(ctx context.Context) error {
			defer s.advisoryLock(ctx)()
			return s.payOnce(ctx)
		})
	}},
	{name: "detached advisory lock", drivers: postgresSQL, pool: "payout", ambient: "payout payout", events: "conn", run: func(ctx context.Context, s *stage) error {
		return thenRequest(ctx, func(ctx context.Context) error {
			defer s.advisoryLock(uow.Detach(ctx))()
			return s.payOnce(ctx)
		})
	}},

	// Tolerated errors.
	{name: "tolerated error", drivers: postgresDrivers, pool: "a", ambient: "failed", events: "error_tolerated", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		_ = s.exec(ctx, violation)
		return s.exec(ctx, insert("a"))
	}},
	{name: "tolerated error on MariaDB", drivers: []string{"mariadb"}, pool: "a", run: func(ctx context.Context, s *stage) error {
		_ = s.exec(ctx, violation)
		return s.exec(ctx, insert("a"))
	}},
	{name: "tolerated error of a row", drivers: postgresDrivers, ambient: "failed", events: "error_tolerated", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		_, _ = must(s.query(ctx, failsInThirdRow)).rest()
		return nil
	}},
	{name: "tolerated error of QueryRow", drivers: nativeOnly, ambient: "failed", events: "error_tolerated", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		_ = s.pgx.QueryRow(ctx, violation+" RETURNING 1").Scan(new(int))
		return nil
	}},
	{name: "tolerated error of a batch", drivers: nativeOnly, ambient: "failed", events: "error_tolerated", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		_ = s.batch(ctx, violation).Close()
		return nil
	}},
	{name: "tolerated error of a prepared statement", drivers: postgresSQL, ambient: "failed", events: "error_tolerated", run: func(ctx context.Context, s *stage) error {
		stmt := must(s.std.PrepareContext(ctx, violation))
		defer stmt.Close()
		s.site = nextLine()
		_, _ = stmt.ExecContext(ctx)
		return nil
	}},
	{name: "tolerated error of a nested Do", pool: "a", run: func(ctx context.Context, s *stage) error {
		_ = s.work.Do(ctx, func(ctx context.Context) error { return s.exec(ctx, violation) })
		return s.exec(ctx, insert("a"))
	}},
	{name: "tolerated error of a transaction", pool: "a", events: "rollback", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		tx := must(s.begin(ctx))
		_ = tx.exec(ctx, violation)
		return errors.Join(tx.rollback(ctx), s.exec(ctx, insert("a")))
	}},
	{name: "tolerated cancellation", drivers: []string{"pgx"}, pool: "a", ambient: "failed", events: "canceled", run: func(ctx context.Context, s *stage) error {
		short, cancel := context.WithCancel(ctx)
		defer cancel()

		go func() {
			defer cancel()
			assert.NoError(s.t, testutil.Poll("the start of the statement", func() error {
				if s.count(s.t, sleeping) == 0 {
					return errors.New("no session is sleeping")
				}
				return nil
			}))
		}()

		s.site = nextLine()
		_ = s.exec(short, `SELECT pg_sleep(60)`)
		assert.NoError(s.t, testutil.Poll("the cancellation of the statement", func() error {
			if sessions := s.count(s.t, sleeping); sessions != 0 {
				return fmt.Errorf("%d sessions are sleeping", sessions)
			}
			return nil
		}))
		return s.exec(ctx, insert("a"))
	}},

	// Transactions.
	{name: "audit before a rollback", pool: "audit", ambient: "failed", events: "rollback", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		tx := must(s.begin(ctx))
		defer func() { _ = tx.rollback(ctx) }()
		return s.exec(ctx, insert("audit"))
	}},
	{name: "event before a rollback", ambient: "failed", events: "rollback", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		tx := must(s.begin(ctx))
		defer func() { _ = tx.rollback(ctx) }()
		return s.publish(ctx)
	}},
	{name: "forgotten rollback", ambient: "failed", events: "rollback", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		tx, err := s.begin(ctx)
		s.after = func() { _ = tx.rollback(ctx) }
		return err
	}},
	{name: "serializable", drivers: sqlDrivers, ambient: "failed", events: "commit isolation", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		tx, err := s.std.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelSerializable})
		if err != nil {
			return err
		}
		return tx.Commit()
	}},
	{name: "serializable in SQL", drivers: postgresDrivers, ambient: "failed", events: "commit isolation", run: func(ctx context.Context, s *stage) error {
		tx := must(s.begin(ctx))
		s.site = nextLine()
		return errors.Join(tx.exec(ctx, `set transaction isolation level serializable`), tx.commit(ctx))
	}},

	// Contexts.
	{name: "update without the context", pool: "paid", ambient: "failed", events: "context_lost", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		return errors.Join(s.exec(ctx, insert("a")), s.exec(context.Background(), markPaid))
	}},
	{
		name: "second update without the context", pool: "paid", ambient: "new failed", events: "context_lost",
		before: func(ctx context.Context, s *stage) { assert.NoError(s.t, s.exec(ctx, insert("new"))) },
		run: func(ctx context.Context, s *stage) error {
			s.site = nextLine()
			return errors.Join(s.exec(ctx, `UPDATE charges SET order_id = 'charging'`), s.exec(context.Background(), markPaid))
		},
	},
	{name: "goroutine without the context", drivers: postgresDrivers, pool: "paid", ambient: "a", unseen: "A call on the pool itself", run: func(ctx context.Context, s *stage) error {
		return errors.Join(s.exec(ctx, insert("a")), inGoroutine(func() error { return s.exec(context.Background(), markPaid) }))
	}},

	// Sessions.
	{
		name: "Conn of a middleware", drivers: postgresSQL, pool: "acme", ambient: "failed", events: "conn",
		before: func(ctx context.Context, s *stage) {
			s.conn = must(s.std.Conn(ctx))
			must(s.conn.ExecContext(ctx, `SET app.tenant = 'acme'`))
			s.after = func() { _ = s.conn.Close() }
		},
		run: func(ctx context.Context, s *stage) error {
			s.site = nextLine()
			return fromSQL(s.conn).exec(ctx, `INSERT INTO charges VALUES (coalesce(current_setting('app.tenant', true), 'public'))`)
		},
	},
	{name: "SET LOCAL", drivers: postgresDrivers, pool: "beta", events: "commit", run: func(ctx context.Context, s *stage) error {
		tx := must(s.begin(ctx))
		assert.NoError(s.t, tx.exec(ctx, `SET LOCAL app.tenant = 'beta'`))
		s.site = nextLine()
		return errors.Join(tx.exec(ctx, `INSERT INTO charges VALUES (current_setting('app.tenant'))`), tx.commit(ctx))
	}},

	{name: "SET LOCAL and its reset", drivers: postgresDrivers, pool: "a", events: "commit", run: func(ctx context.Context, s *stage) error {
		tx := must(s.begin(ctx))
		previous := must(must(tx.query(ctx, `SHOW search_path`)).rest())[0]
		assert.NoError(s.t, tx.exec(ctx, `SELECT set_config('search_path', 'acme', true)`))
		assert.NoError(s.t, tx.exec(ctx, `SELECT set_config('search_path', '`+previous+`', true)`))
		s.site = nextLine()
		return errors.Join(tx.commit(ctx), s.exec(ctx, insert("a")))
	}},

	// Rejected statements.
	{name: "BEGIN in SQL", drivers: postgresDrivers, pool: "a", ambient: "failed", events: "rejected", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		return s.exec(ctx, "BEGIN; "+insert("a")+"; COMMIT")
	}},
	{name: "TRUNCATE on MariaDB", drivers: []string{"mariadb"}, ambient: "failed", events: "rejected", run: func(ctx context.Context, s *stage) error {
		s.site = nextLine()
		return s.exec(ctx, `TRUNCATE charges`)
	}},
	{name: "statement during a batch", drivers: nativeOnly, pool: "a b", ambient: "failed", events: "rejected", run: func(ctx context.Context, s *stage) error {
		defer s.batch(ctx, insert("a")).Close()
		s.site = nextLine()
		return s.exec(ctx, insert("b"))
	}},

	// Other differences that only the guide lists.
	{name: "event during a batch", drivers: nativeOnly, pool: "a", ambient: "failed", unseen: "Publishing while", run: func(ctx context.Context, s *stage) error {
		defer s.batch(ctx, insert("a")).Close()
		return s.publish(ctx)
	}},
	{name: "recorded failure", pool: "declined failed", ambient: "failed", unseen: "A write before returning an error", run: func(ctx context.Context, s *stage) error {
		return cmp.Or(s.exec(ctx, insert("declined")), errInjected)
	}},
	{name: "remote reader", pool: "a", ambient: "failed", unseen: "A write that another connection", run: func(ctx context.Context, s *stage) error {
		return errors.Join(s.exec(ctx, insert("a")), s.admin.QueryRow(selectCharges).Scan(new(string)))
	}},
	{name: "detached reader", pool: "a payout", ambient: "a payout payout", unseen: "A detached call", run: func(ctx context.Context, s *stage) error {
		return errors.Join(s.exec(ctx, insert("a")), s.payOnce(ctx), s.payOnce(uow.Detach(ctx)))
	}},
	{name: "now", drivers: postgresDrivers, pool: "true", ambient: "false", unseen: "`now()`", run: func(ctx context.Context, s *stage) error {
		assert.NoError(s.t, s.exec(ctx, `INSERT INTO charges VALUES (now())`))
		time.Sleep(time.Millisecond)
		return s.exec(ctx, `UPDATE charges SET order_id = (order_id <> now()::text)::text`)
	}},
	{name: "VACUUM", drivers: postgresDrivers, ambient: "failed", unseen: "SQL that PostgreSQL rejects", run: func(ctx context.Context, s *stage) error {
		return s.exec(ctx, `VACUUM charges`)
	}},
}

const (
	failsInThirdRow = `SELECT (1 / (3 - n))::text FROM generate_series(1, 3) AS n`
	sleeping        = `pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'`
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// payOnce inserts a payout unless there is one. Its caller needs a lock.
func (d database) payOnce(ctx context.Context) error {
	if paid, err := d.list(ctx); err != nil || slices.Contains(paid, "payout") {
		return err
	}
	return d.exec(ctx, insert("payout"))
}

// thenRequest calls fn for the handler, and then for a request that arrives before the handler returns.
func thenRequest(ctx context.Context, fn func(context.Context) error) error {
	return errors.Join(fn(ctx), inGoroutine(func() error { return fn(context.Background()) }))
}

func (s *stage) advisoryLock(ctx context.Context) (unlock func()) {
	conn := must(s.std.Conn(ctx))
	s.site = nextLine()
	must(conn.ExecContext(ctx, `SELECT pg_advisory_lock(1)`))
	return func() {
		defer conn.Close()
		must(conn.ExecContext(ctx, `SELECT pg_advisory_unlock(1)`))
	}
}

func (s *stage) batch(ctx context.Context, statement string) pgx.BatchResults {
	var b pgx.Batch
	b.Queue(statement)
	return s.pgx.SendBatch(ctx, &b)
}

func (f *fixture) publish(ctx context.Context) error {
	return outboxstore.New(f.work).Publisher().Publish("events", message.NewMessageWithContext(ctx, rand.Text(), nil))
}
