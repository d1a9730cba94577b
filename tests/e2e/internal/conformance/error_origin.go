package conformance

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The cases in this file check that an error is classified by what has happened to the handler's transaction.

// failingStatements returns statements that make a server report a conflict or an outage.
func (d Driver) failingStatements() (statements []string) {
	if d.onMySQL() {
		for _, number := range []int{1213, 1205, 1792, 1040} {
			statements = append(statements, fmt.Sprintf("SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = %d", number))
		}
		return statements
	}

	for _, code := range []string{"40001", "40P01", "25006", "53300", "53100"} {
		statements = append(statements, fmt.Sprintf("DO $$ BEGIN RAISE 'planned' USING ERRCODE = '%s'; END $$", code))
	}
	return statements
}

// errorsOfOtherDatabase returns conflicts and outages that have occurred in a second database.
func (s *service) errorsOfOtherDatabase() (failures []error) {
	dsn := s.newDSN(s.t)
	other, _ := s.connect(s.t, dsn, 1)
	run := func(statement string) error {
		_, err := other.ExecContext(s.t.Context(), statement)
		return err
	}

	if !s.onSQLite() {
		for _, statement := range s.failingStatements() {
			failures = append(failures, run(statement))
		}
		return failures
	}

	require.NoError(s.t, run("CREATE TABLE reports (id int)"))
	require.NoError(s.t, run("PRAGMA busy_timeout = 0"))

	writers, _ := s.connect(s.t, dsn, 1)
	writer, err := writers.BeginTx(s.t.Context(), nil)
	require.NoError(s.t, err)
	busy := run("INSERT INTO reports VALUES (1)")
	require.NoError(s.t, writer.Rollback())

	require.NoError(s.t, run("PRAGMA query_only = on"))
	readOnly := run("INSERT INTO reports VALUES (1)")

	return []error{busy, readOnly}
}

// A conflict or an outage of a second database is an ordinary failure, also if a nested Do returns it.
func otherDatabase(s *service) {
	failures := map[string]error{}
	for i, err := range s.errorsOfOtherDatabase() {
		require.NotEqual(s.t, dialect.Other, s.work.Class(err), "%v", err)
		failures[fmt.Sprint("direct ", i)] = err
		failures[fmt.Sprint("nested ", i)] = err
	}

	var runs atomic.Int32
	b := s.serve(router.Config{Retry: oneAttempt}, router.SubscriberConfig{}, func(msg *message.Message) error {
		runs.Add(1)
		fail := func(context.Context) error { return errors.Join(s.effect(msg), failures[msg.UUID]) }
		if msg.UUID[0] == 'n' {
			return s.work.Do(msg.Context(), fail)
		}
		return fail(msg.Context())
	})

	for id := range failures {
		b.send(id)
	}

	require.Equal(s.t, outcome{dead: len(failures)}, s.outcome())
	require.EqualValues(s.t, len(failures), runs.Load())
	require.NotContains(s.t, s.log.String(), "database_unavailable")
}

// The same errors count no attempt in the handler's own transaction, even after a rollback to a savepoint.
func ownErrorInSavepoint(s *service) {
	ways := map[string]func(ctx context.Context, statement string) error{
		"direct": s.inTx,
		"nested": func(ctx context.Context, statement string) error {
			return s.work.Do(ctx, func(ctx context.Context) error { return s.inTx(ctx, statement) })
		},
	}

	if s.Native == nil {
		db := uow.Ambient(s.work)
		defer func() { _ = db.Close() }()

		ways["ambient"] = func(ctx context.Context, statement string) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer func() { _ = tx.Rollback() }()

			_, err = tx.ExecContext(ctx, statement)
			return err
		}
	}

	var failOnce atomic.Pointer[func(context.Context) error]
	b := s.serve(router.Config{Retry: oneAttempt}, router.SubscriberConfig{}, func(msg *message.Message) error {
		if fail := failOnce.Swap(nil); fail != nil {
			return (*fail)(msg.Context())
		}
		return s.effect(msg)
	})

	sent := 0
	for name, run := range ways {
		for _, statement := range s.failingStatements()[1:3] { // one that is retried immediately, and an outage
			fail := func(ctx context.Context) error { return run(ctx, statement) }
			failOnce.Store(&fail)

			sent++
			b.send(fmt.Sprint(sent))
			require.Equal(s.t, outcome{effects: sent}, s.outcome(), "%s: %s", name, statement)
		}
	}
}

// PostgreSQL answers COMMIT with a FATAL error, which does not tell whether it has committed.
func fatalAtCommit(s *service) {
	s.exec(`CREATE FUNCTION end_session() RETURNS trigger LANGUAGE plpgsql AS
		$$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); RETURN NULL; END $$`)
	s.exec("CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION end_session()")

	err := s.work.Do(s.t.Context(), func(ctx context.Context) error { return s.inTx(ctx, "INSERT INTO effects VALUES ('a')") })

	require.ErrorIs(s.t, err, uow.ErrOutcomeUnknown)
	require.Equal(s.t, dialect.Infrastructure, s.work.Class(err))
}

// SQLite rolls back the whole transaction, and the application continues with the result of uow.Tx.
func ignoredRollbackInTx(s *service) {
	// This driver has no commit hook, so only a statement of the library reveals the rollback.
	guardsDirectWrites := !backend.Of(s.work).UsesGlebarez()

	r := s.replica(1)
	const write = "INSERT INTO effects VALUES ('a')"
	continueAfterRollback := func(ctx context.Context) error {
		require.Error(s.t, r.inTx(ctx, "INSERT OR ROLLBACK INTO accounts VALUES (1, 0)"))
		if guardsDirectWrites {
			assert.Error(s.t, r.inTx(ctx, write))
		}

		_, err := r.outbox.Append(ctx, envelope("a", nil))
		assert.ErrorContains(s.t, err, "SQLite has rolled back")
		assert.Error(s.t, r.work.Do(ctx, func(ctx context.Context) error { return r.inTx(ctx, write) }))
		_ = r.inTx(ctx, write)
		return nil
	}

	require.ErrorContains(s.t, r.work.Do(s.t.Context(), continueAfterRollback), "SQLite has rolled back")

	owned, err := r.db.BeginTx(s.t.Context(), nil)
	require.NoError(s.t, err)
	require.Error(s.t, r.work.Join(s.t.Context(), owned, continueAfterRollback))
	require.Error(s.t, owned.Commit())

	require.Equal(s.t, outcome{}, s.outcome())
	require.Zero(s.t, s.unfinished())

	// The connection still commits, outside a unit of work and in one.
	_, err = r.db.ExecContext(s.t.Context(), write)
	require.NoError(s.t, err)
	require.NoError(s.t, r.work.Do(s.t.Context(), func(ctx context.Context) error { return r.inTx(ctx, write) }))
	require.Equal(s.t, outcome{effects: 2}, s.outcome())
}
