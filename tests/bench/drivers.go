package main

import (
	"context"
	"database/sql"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// driver is one way to reach a database.
type driver struct {
	name     string
	database func(t *T) database
	open     func(t *T, dsn string, connections int) access
}

var (
	libPQ     = driver{"lib/pq", newDatabase, openSQL("postgres")}
	pgxStdlib = driver{"pgx via database/sql", newDatabase, openSQL("pgx")}
	pgxNative = driver{"pgx", newDatabase, openPgx}
	drivers   = []driver{libPQ, pgxStdlib, pgxNative} // for Postgres

	mariaDB = driver{"MariaDB", newMariaDB, openMariaDB}
)

// access holds a driver's operations, both through the library's unit of work and hand-written.
type access struct {
	work *uow.UnitOfWork
	db   *sql.DB // nil for a native pgx pool
	// effect is the handler's own INSERT, in the unit of work of ctx.
	effect func(ctx context.Context, id string) error
	// effects is like effect, but inserts a whole batch in one statement. It is nil on MariaDB.
	effects func(ctx context.Context, ids []string) error
	// transaction runs fn in a plain driver transaction, as a service without the library would.
	transaction func(ctx context.Context, fn func(tx byHand) (commit bool, err error)) error
}

// byHand is a plain driver transaction.
type byHand interface {
	// effect is the handler's INSERT.
	effect(ctx context.Context, id string) error
	// stage inserts an inbox row and reports whether the message is new.
	stage(ctx context.Context, s *staging, id string) (fresh bool, err error)
}

// staging is a statement that inserts an inbox row.
type staging struct {
	text     string
	args     func(id string) []any
	answers  bool // the statement returns the row's state instead of a row count
	prepared bool // prepare it on database/sql; pgx does so automatically
}

const consumer = "billing"

// The hand-written inbox is measured with a minimal INSERT and with the library's statement. sameStaging loads the
// latter from the dialect, so that it cannot diverge.
var (
	bareStaging  = &staging{`INSERT INTO inbox_messages (consumer, message_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`, plainKey, false, true}
	naiveStaging = &staging{bareStaging.text, plainKey, false, false}
)

func plainKey(id string) []any { return []any{consumer, id} }

func sameStaging(t *T) *staging {
	queries, err := dialect.Postgres.Queries("inbox_dedup.sql")
	require.NoError(t, err)
	require.Contains(t, queries, "insert_inbox_row")
	return &staging{queries["insert_inbox_row"], func(id string) []any { return []any{"5000ms", consumer, id, "", nil, nil} }, true, true}
}

func fresh(state *string) bool { return state != nil && *state == "fresh" }

// openSQL opens a database/sql pool. All sides prepare the handler's INSERT. Unprepared, it takes two round trips with
// lib/pq, which would understate the relative cost of the inbox.
func openSQL(driverName string) func(*T, string, int) access {
	return func(t *T, dsn string, connections int) access {
		db, err := sql.Open(driverName, dsn)
		require.NoError(t, err)
		keep(t, db, connections)

		prepared := map[string]*sql.Stmt{}
		for _, text := range []string{insertEffect, bareStaging.text, sameStaging(t).text} {
			prepared[text], err = db.Prepare(text) //nolint:sqlclosecheck // closed with the pool
			require.NoError(t, err)
		}

		a := sqlAccess(db, dialect.Postgres, func(tx *sql.Tx) byHand { return sqlTx{tx, prepared} })
		a.effects = func(ctx context.Context, ids []string) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			if err == nil {
				_, err = tx.ExecContext(ctx, insertEffects, strings.Join(ids, ","))
			}
			return err
		}

		return a
	}
}

// keep sets the pool's open and idle connection limits, and closes the pool when the case ends.
func keep(t *T, db *sql.DB, connections int) {
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
}

// sqlAccess returns the operations that all database/sql drivers share.
func sqlAccess(db *sql.DB, d dialect.Dialect, hand func(*sql.Tx) byHand) access {
	return access{
		work: uow.New(uow.SQL(db), d), db: db,
		effect: func(ctx context.Context, id string) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			if err != nil {
				return err
			}
			return hand(tx).effect(ctx, id)
		},
		transaction: func(ctx context.Context, fn func(byHand) (bool, error)) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer func() { _ = tx.Rollback() }()

			if commit, err := fn(hand(tx)); err != nil || !commit {
				return err
			}

			return tx.Commit()
		},
	}
}

type sqlTx struct {
	tx       *sql.Tx
	prepared map[string]*sql.Stmt // keyed by SQL text
}

func (s sqlTx) effect(ctx context.Context, id string) error {
	_, err := s.tx.StmtContext(ctx, s.prepared[insertEffect]).ExecContext(ctx, id) //nolint:sqlclosecheck // the end of the transaction closes it
	return err
}

func (s sqlTx) stage(ctx context.Context, st *staging, id string) (bool, error) {
	if st.answers {
		var state, restored *string
		err := s.tx.StmtContext(ctx, s.prepared[st.text]).QueryRowContext(ctx, st.args(id)...).Scan(&state, &restored) //nolint:sqlclosecheck // as above
		return fresh(state), err
	}

	var res sql.Result
	var err error
	if st.prepared {
		res, err = s.tx.StmtContext(ctx, s.prepared[st.text]).ExecContext(ctx, st.args(id)...) //nolint:sqlclosecheck // as above
	} else {
		res, err = s.tx.ExecContext(ctx, st.text, st.args(id)...)
	}
	if err != nil {
		return false, err
	}

	n, err := res.RowsAffected()
	return n == 1, err
}

func openPgx(t *T, dsn string, connections int) access {
	pool := newPool(t, dsn, connections)
	return access{
		work:   uow.New(pgxuow.Pool(pool), dialect.Postgres),
		effect: pgxEffect,
		effects: func(ctx context.Context, ids []string) error {
			tx, err := uow.Tx[pgx.Tx](ctx)
			if err == nil {
				_, err = tx.Exec(ctx, insertEffects, strings.Join(ids, ","))
			}
			return err
		},
		transaction: func(ctx context.Context, fn func(byHand) (bool, error)) error {
			tx, err := pool.Begin(ctx)
			if err != nil {
				return err
			}

			if commit, err := fn(pgxTx{tx}); err != nil || !commit {
				_ = tx.Rollback(ctx)
				return err
			}

			return tx.Commit(ctx)
		},
	}
}

func pgxEffect(ctx context.Context, id string) error {
	tx, err := uow.Tx[pgx.Tx](ctx)
	if err != nil {
		return err
	}
	return pgxTx{tx}.effect(ctx, id)
}

func newPool(t *T, dsn string, connections int) *pgxpool.Pool {
	config, err := pgxpool.ParseConfig(dsn)
	require.NoError(t, err)
	config.MaxConns = int32(connections)
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return pool
}

type pgxTx struct{ tx pgx.Tx }

func (p pgxTx) effect(ctx context.Context, id string) error {
	_, err := p.tx.Exec(ctx, insertEffect, id)
	return err
}

func (p pgxTx) stage(ctx context.Context, st *staging, id string) (bool, error) {
	if st.answers {
		var state, restored *string
		err := p.tx.QueryRow(ctx, st.text, st.args(id)...).Scan(&state, &restored)
		return fresh(state), err
	}
	tag, err := p.tx.Exec(ctx, st.text, st.args(id)...)
	return tag.RowsAffected() == 1, err
}
