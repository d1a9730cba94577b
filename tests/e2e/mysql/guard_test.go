//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func execute(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.Exec(statement)
		require.NoError(t, err, statement)
	}
}

// handled wraps handle in the unit-of-work and inbox middlewares, as the router does. The returned
// function delivers a message.
func handled(db *sql.DB, handle func(tx *sql.Tx, msg *message.Message) error) func(id string) error {
	work := uow.New(uow.SQL(db), dialect.MySQL)
	handler := middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{})(middleware.Inbox(inboxstore.New(work), middleware.InboxConfig{
		Consumer: func(*message.Message) string { return "billing" },
	})(func(msg *message.Message) ([]*message.Message, error) {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return nil, err
		}
		return nil, handle(tx, msg)
	}))

	return func(id string) error {
		_, err := handler(message.NewMessage(id, nil))
		return err
	}
}

// A5: a statement that would implicitly commit the inbox row is rejected, so the message is still
// handled on redelivery.
func TestA5_HandlerThatEmptiesATable(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	execute(t, db, `CREATE TABLE report (n INT)`, `CREATE TABLE charges (n INT)`)

	empty := `TRUNCATE TABLE report`
	deliver := handled(db, func(tx *sql.Tx, _ *message.Message) error {
		if _, err := tx.Exec(`INSERT INTO charges VALUES (1)`); err != nil {
			return err
		}
		_, err := tx.Exec(empty)
		return err
	})

	require.ErrorContains(t, deliver("m"), "TRUNCATE would implicitly commit the unit of work")
	require.Zero(t, count(t, db, `SELECT COUNT(*) FROM charges`))

	empty = `DELETE FROM report`
	require.NoError(t, deliver("m"))
	require.NoError(t, deliver("m"))
	require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM charges`))

	require.ErrorIs(t, uow.New(uow.SQL(db), dialect.MySQL).Do(t.Context(), func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		for _, statement := range []string{`CREATE TABLE made (n INT)`, `INSERT INTO made VALUES (1)`} { // allowed, because there is no earlier work to commit
			_, err = tx.Exec(statement)
			require.NoError(t, err)
		}
		return assert.AnError
	}), assert.AnError)

	require.Zero(t, count(t, db, `SELECT COUNT(*) FROM made`))

	require.ErrorIs(t, uow.New(uow.SQL(db), dialect.MySQL).Do(t.Context(), func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		_, err = tx.Exec(`DROP TABLE nowhere`) // commits implicitly even though it fails
		require.Error(t, err)
		_, err = tx.Exec(`INSERT INTO made VALUES (1)`)
		require.NoError(t, err)
		return assert.AnError
	}), assert.AnError)

	require.Zero(t, count(t, db, `SELECT COUNT(*) FROM made`))

	prepared, err := db.Prepare(`TRUNCATE TABLE report`)
	require.NoError(t, err)
	defer func() { require.NoError(t, prepared.Close()) }()

	require.ErrorContains(t, handled(db, func(tx *sql.Tx, _ *message.Message) error {
		own := tx.Stmt(prepared)
		defer func() { _ = own.Close() }()
		_, err := own.Exec()
		return err
	})("prepared"), "TRUNCATE would implicitly commit")

	owned, err := db.Begin()
	require.NoError(t, err)

	require.ErrorContains(t, uow.New(uow.SQL(db), dialect.MySQL).Join(t.Context(), owned, func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		_, err = tx.Exec(`TRUNCATE TABLE report`)
		return err
	}), "TRUNCATE would implicitly commit")

	require.NoError(t, owned.Rollback())

	tx, err := db.Begin() // DDL is allowed outside a unit of work, as migration tools require
	require.NoError(t, err)
	_, err = tx.Exec(`CREATE TABLE migrated (n INT)`)
	require.NoError(t, err)
	require.NoError(t, tx.Commit())
}

// A5: a deadlock is detected even if it first surfaces in Rows.Close, whose error callers usually ignore.
func TestA5_DeadlockWhereRowsAreClosed(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	db := openOne(t, dsn)
	other := openOne(t, dsn)
	execute(t, other, `CREATE TABLE written (n INT)`, `CREATE TABLE locked (id INT PRIMARY KEY, pad MEDIUMTEXT)`)

	for id := range 60 {
		_, err := other.Exec(`INSERT INTO locked VALUES (?, ?)`, id, strings.Repeat("x", 200_000)) // larger than the socket buffers in total
		require.NoError(t, err)
	}

	err := uow.New(uow.SQL(db), dialect.MySQL).Do(t.Context(), func(ctx context.Context) error {
		mine, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		_, err = mine.Exec(`INSERT INTO written VALUES (1)`)
		require.NoError(t, err)

		theirs, err := other.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		_, err = theirs.Exec(`UPDATE locked SET pad = 'theirs' WHERE id >= 50`)
		require.NoError(t, err)

		done := make(chan error, 1)
		func() {
			rows, err := mine.Query(`SELECT id, pad FROM locked FOR UPDATE`)
			require.NoError(t, err)
			defer func() { _ = rows.Close() }()

			require.True(t, rows.Next())
			require.NoError(t, rows.Err())

			go func() { // only the row that was read is certain to be locked already
				_, err := theirs.Exec(`UPDATE locked SET pad = 'theirs' WHERE id = 0`)
				done <- err
			}()
		}()

		require.NoError(t, <-done)
		require.NoError(t, theirs.Rollback())
		_, _ = mine.Exec(`INSERT INTO written VALUES (2)`)
		return nil
	})
	require.Error(t, err)
	require.Zero(t, count(t, other, `SELECT COUNT(*) FROM written`))
}

// A19: executing a statement while another query's rows are open counts as a handler error, not an outage.
func TestA19_HandlerThatWritesWhileItReads(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	execute(t, db, `CREATE TABLE orders (id INT)`, `INSERT INTO orders VALUES (1), (2), (3)`)

	runs := 0
	deliver := handled(db, func(tx *sql.Tx, _ *message.Message) error {
		runs++
		rows, err := tx.Query(`SELECT id FROM orders`)
		if err != nil {
			return err
		}
		defer func() { _ = rows.Close() }()

		for rows.Next() {
			if _, err := tx.Exec(`UPDATE orders SET id = id + 10`); err != nil {
				return err
			}
		}

		return rows.Err()
	})

	require.ErrorContains(t, deliver("m"), "the rows of another query are open")
	require.Equal(t, 1, runs)
}

// A7: the handler is retried after a row lock timeout.
func TestA7_HandlerWaitsForARow(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	db := openOne(t, dsn+"?innodb_lock_wait_timeout=1")
	other := openOne(t, dsn)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	execute(t, other, `CREATE TABLE stock (n INT)`, `INSERT INTO stock VALUES (5)`)
	holder, err := other.Begin()
	require.NoError(t, err)

	_, err = holder.Exec(`UPDATE stock SET n = n`)
	require.NoError(t, err)

	runs := 0
	require.NoError(t, handled(db, func(tx *sql.Tx, _ *message.Message) error {
		runs++
		if runs == 2 {
			require.NoError(t, holder.Rollback())
		}
		_, err := tx.Exec(`UPDATE stock SET n = n - 1`)
		return err
	})("m"))

	require.Equal(t, 2, runs)
	require.Equal(t, 4, count(t, other, `SELECT n FROM stock`))
}

// D6: several common character sets lack emoji or garble text. The pool either upgrades the character
// set or fails the startup check.
func TestD4_D6_CharacterSets(t *testing.T) {
	for parameters, garbled := range map[string]bool{
		"": false, "?charset=utf8&parseTime=True&loc=Local": false, "?collation=utf8_general_ci": false, "?charset=ascii": false,
		"?charset=latin1": true, "?collation=latin1_swedish_ci": true,
	} {
		t.Run(parameters, func(t *testing.T) {
			db := openOne(t, servicetest.MySQLDSN(t)+parameters)
			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))

			if garbled {
				require.ErrorContains(t, check(t, db, dialect.MySQL), "the connection character set is latin1")
				return
			}

			require.NoError(t, check(t, db, dialect.MySQL))
			work := uow.New(uow.SQL(db), dialect.MySQL)
			const text = "Zoë 😀"
			msg := message.NewMessage(text, []byte(text))
			msg.Metadata.Set("name", text)
			out := outboxstore.New(work)
			_, err := out.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: msg}, outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("2", nil)})
			require.NoError(t, err)

			claimed, err := out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Minute})
			require.NoError(t, err)
			require.Len(t, claimed, 1)

			found := claimed[0].Envelope.Message
			require.Equal(t, []string{text, text, text}, []string{found.UUID, found.Metadata.Get("name"), string(found.Payload)})
			require.NoError(t, inboxtest.Protocol(inboxstore.New(work)).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: text, Topic: "orders", Metadata: map[string]string{"name": text}, Error: "no"}))
			require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_stored WHERE CAST(metadata AS BINARY) = CAST('{"name":"`+text+`"}' AS BINARY)`))
		})
	}
}

// B4: a dead message of almost max_allowed_packet bytes can be stored, because its payload is sent only once.
func TestB4_GreatMessageIsKept(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	size := count(t, db, `SELECT @@max_allowed_packet`) - 1<<16
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL))
	dead := inbox.Dead{Consumer: "billing", MessageID: "m", Topic: "orders", Payload: []byte(strings.Repeat("\\", size)), Error: "no"}

	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), dead))
	require.Equal(t, size, count(t, db, `SELECT LENGTH(payload) FROM inbox_stored`))

	dead.MessageID = "greater"
	dead.Payload = make([]byte, 3*size)
	err := inboxtest.Protocol(store).Bury(t.Context(), dead)
	require.Error(t, err)
	require.False(t, errors.Is(err, sql.ErrConnDone) || dialect.Connection(err), "it says what is wrong: %v", err)
}
