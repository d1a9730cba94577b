//go:build extended

package routertest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestRehearsalComparesEveryKindOfColumn(t *testing.T) {
	columnsOf := map[string]string{
		dialect.SQLite.Name:   `id integer PRIMARY KEY AUTOINCREMENT, raw blob, doc text, seen_at datetime`,
		dialect.Postgres.Name: `id serial PRIMARY KEY, raw bytea, doc json, seen_at timestamptz, tags int[], place point`,
		dialect.MySQL.Name:    `id serial PRIMARY KEY, raw blob, doc json, seen_at datetime(6), flags bit(3), place point`,
	}

	onEachDatabase(t, func(s *site) {
		h := s.newHarness()
		s.exec(
			`CREATE TABLE "Order Lines" (`+columnsOf[s.dialect.Name]+`, "Select" integer, doubled integer GENERATED ALWAYS AS ("Select" * 2) STORED)`,
			`CREATE VIEW line_view AS SELECT id, "Select" FROM "Order Lines"`,
			`INSERT INTO "Order Lines" (raw, doc, "Select") VALUES ('abc', '[1, 2]', 1), (NULL, NULL, NULL)`,
		)

		s.deliverTo(h, "insert", transactionalMode, func(m *message.Message) error {
			return s.inTransaction(h, m, `INSERT INTO "Order Lines" ("Select") VALUES (5)`)
		})

		runs := 0
		s.deliverTo(h, "touch", leasedMode, func(m *message.Message) error {
			runs++
			return s.onPool(fmt.Sprintf(`UPDATE "Order Lines" SET seen_at = '2030-01-0%d 10:00:00'`, runs))(m)
		})
		s.requireFindings()

		s.deliverTo(h, "increment", leasedMode, s.onPool(`UPDATE "Order Lines" SET "Select" = "Select" + 1`))

		values := []string{"''", "NULL"}
		s.deliverTo(h, "clear", leasedMode, func(m *message.Message) error {
			value := values[0]
			values = values[1:]
			return s.onPool(`UPDATE "Order Lines" SET raw = ` + value)(m)
		})

		s.requireFindings("a retry changes Order Lines.Select again", "a retry changes Order Lines.raw again")
		require.Empty(s.T, s.notes)
	})
}

func TestRehearsalFindsOmissions(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		// The name begins like those of the library's tables.
		s.exec(`CREATE TABLE shop_ledger (cents integer)`)
		h := s.newHarness()

		booked := false
		s.deliverTo(h, "book", transactionalMode, func(m *message.Message) error {
			if booked {
				return nil
			}
			booked = true
			return s.inTransaction(h, m, `INSERT INTO shop_ledger VALUES (1)`)
		})

		charged := false
		h.Router.AddHandler("charge", "charge", router.Configure(h.Subscriber, leasedMode), "charged", nil,
			func(*message.Message) ([]*message.Message, error) {
				if charged {
					return nil, nil
				}
				charged = true
				return []*message.Message{message.NewMessage("event", nil)}, nil
			})
		require.NoError(s.T, h.Deliver("charge", message.NewMessage("1", nil)))

		s.requireFindings("omits the write to the table shop_ledger", `omits a message for topic "charged"`)
	})
}

func TestRehearsalAcceptsAnIdempotentWriteBesideASnapshot(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		s.exec(`CREATE TABLE accounts (cents integer)`, `CREATE TABLE flags (seen integer)`, `INSERT INTO flags VALUES (0)`)
		h := s.newHarness()

		s.deliverTo(h, "book", router.SubscriberConfig{Isolation: sql.LevelRepeatableRead}, func(m *message.Message) error {
			takeSnapshot := s.inTransaction(h, m, `SELECT count(*) FROM accounts`)
			return errors.Join(takeSnapshot, s.onPool(`UPDATE flags SET seen = 1`)(m))
		})

		s.requireFindings()
	}, "postgres", "pgx")
}

func TestRehearsalDoesNotWaitForRowLocks(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		s.exec(`CREATE TABLE accounts (cents integer)`, `INSERT INTO accounts VALUES (0)`)
		s.pool.SetMaxOpenConns(2)
		h := s.newHarness()

		s.deliverTo(h, "book", router.SubscriberConfig{Isolation: sql.LevelSerializable}, func(m *message.Message) error {
			return s.inTransaction(h, m, `UPDATE accounts SET cents = cents + 1`)
		})

		var cents int
		require.NoError(s.T, s.pool.QueryRow(`SELECT cents FROM accounts`).Scan(&cents))
		require.Equal(s.T, 1, cents)
		require.Empty(s.T, s.notes)
		s.requireFindings()
	})
}

func TestRehearsalSkipsATableThatTheHandlerHasLocked(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		s.exec(`CREATE TABLE report (cents integer)`, `INSERT INTO report VALUES (1)`)
		h := s.newHarness()

		s.deliverTo(h, "rebuild", transactionalMode, func(m *message.Message) error {
			return s.inTransaction(h, m, `TRUNCATE report`)
		})

		s.requireFindings()
		require.Len(s.T, s.notes, 1)
		require.Contains(s.T, s.notes[0], "skips the table report")
	}, "postgres", "pgx")
}

func TestRehearsalOnSchemasAndPartitions(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		s.exec(
			`CREATE SCHEMA billing`,
			`CREATE TABLE billing.ledger (cents integer) PARTITION BY RANGE (cents)`,
			`CREATE TABLE billing.ledger_rest PARTITION OF billing.ledger DEFAULT`,
			`CREATE TABLE billing.attempts (n integer)`,
			`CREATE SCHEMA other_test`,
			`CREATE TABLE other_test.`+s.dialect.Names().Version+` (version integer)`,
			`CREATE TABLE other_test.ledger (cents integer)`,
		)
		h := s.newHarness(routertest.Exemptions{Tables: []string{"Billing.Attempts"}})

		s.deliverTo(h, "book", transactionalMode, s.onPool(`
			INSERT INTO billing.ledger VALUES (1);
			INSERT INTO billing.attempts VALUES (1);
			INSERT INTO other_test.ledger VALUES (1)`))

		s.requireFindings("a retry changes the table billing.ledger again")
	}, "postgres", "pgx")
}

func TestRehearsalInADryRunSaysToEndIt(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		h := s.newHarness()
		dryRun := uow.Ambient(h.Work, uow.DryRun())
		s.Cleanup(func() { _ = dryRun.Close() })

		publisher := h.Outbox.Publisher(outboxstore.PublisherConfig{SeparateInDryRun: true})
		s.deliverTo(h, "bill", transactionalMode, func(m *message.Message) error {
			return publisher.Publish("billed", message.NewMessageWithContext(m.Context(), watermill.NewUUID(), nil))
		})

		s.requireFindings("outside the transaction.\nFix: end the dry run first")
	}, "postgres", "mysql")
}
