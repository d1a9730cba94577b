package main

import (
	"context"
	"database/sql"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// mariaDBCases compare the library on MariaDB with the library on Postgres, both through database/sql, and with a
// hand-written inbox on MariaDB.
func mariaDBCases() []benchmark {
	return []benchmark{
		{
			name: "M handling",
			lines: []line{
				{"M", "handling with the inbox, MariaDB / Postgres with lib/pq", "msg/s", "ours", "postgres", target{}},
				{"M", "transaction without an inbox, MariaDB / Postgres", "msg/s", "plain", "postgres, plain", target{}},
				{"M", "MariaDB, handling with the inbox / hand-written inbox, bare INSERT", "msg/s", "ours", "bare", target{}},
				{"M", "MariaDB, … / transaction without an inbox", "msg/s", "ours", "plain", target{}},
			},
			open: func(t *T) []side {
				m := openHandling(t, mariaDB)
				p := openHandling(t, libPQ)
				n := t.size(4000)
				return []side{
					m.fresh("ours", n, true, deliverer(m.a)),
					m.fresh("bare", n, true, handWritten(m.a, mariaStaging)),
					m.fresh("plain", n, false, handWritten(m.a, nil)),
					p.fresh("postgres", n, true, deliverer(p.a)),
					p.fresh("postgres, plain", n, false, handWritten(p.a, nil)),
				}
			},
		},
		{
			name: "M duplicates",
			lines: []line{
				{"M", "skipping a duplicate, MariaDB / Postgres", "msg/s", "ours", "postgres", target{}},
				{"M", "MariaDB, skipping a duplicate / hand-written, bare INSERT", "msg/s", "ours", "bare", target{}},
			},
			open: func(t *T) []side {
				m := openHandling(t, mariaDB)
				p := openHandling(t, libPQ)
				n := t.size(6000)

				onMaria := m.handled(t, n)
				onPostgres := p.handled(t, n)
				return []side{
					m.again("ours", onMaria, deliverer(m.a)),
					m.again("bare", onMaria, handWritten(m.a, mariaStaging)),
					p.again("postgres", onPostgres, deliverer(p.a)),
				}
			},
		},
		{
			name: "M outbox",
			lines: []line{
				{"M", "insert a row and append an outbox message, MariaDB / Postgres", "msg/s", "one", "postgres, one", target{}},
				{"M", "append 100 outbox messages in one call, MariaDB / Postgres", "msg/s", "together", "postgres, together", target{}},
				{"M", "claim and complete without publishing, MariaDB / Postgres", "msg/s", "claimed", "postgres, claimed", target{}},
			},
			open: func(t *T) []side {
				m := openHandling(t, mariaDB)
				p := openHandling(t, libPQ)
				return []side{m.producing("one"), m.forwarding("together", "claimed"), p.producing("postgres, one"), p.forwarding("postgres, together", "postgres, claimed")}
			},
		},
	}
}

// producing measures transactions that write a row and enqueue a message.
func (h *handling) producing(name string) side {
	store := outboxstore.New(h.a.work)
	return func(t *T) figures {
		n := t.size(2000)
		f := h.fresh(name, n, false, func(ctx context.Context, id string) error {
			return h.a.work.Do(ctx, func(ctx context.Context) error {
				if err := h.a.effect(ctx, id); err != nil {
					return err
				}
				_, err := store.Append(ctx, envelopes(id)...)
				return err
			})
		})(t)

		h.db.requireStaged(t, n)
		return f
	}
}

// forwarding measures batch appends, and then the forwarder's database operations on those rows.
func (h *handling) forwarding(together, claimed string) side {
	store := outboxstore.New(h.a.work)
	return func(t *T) figures {
		const each = 100
		calls := t.size(200)
		h.db.empty(t)

		staging := parallel(t, workers, calls, func(ctx context.Context, _ int) error {
			_, err := store.AppendOwn(ctx, envelopes(newIDs(each)...)...)
			return err
		})

		h.db.requireStaged(t, calls*each)
		claiming := claimAll(t, store, 2) // on MariaDB, a third loop may find no rows while two are claiming, and exit early
		h.db.requireStaged(t, 0)
		return figures{together: rate(calls*each, staging), claimed: rate(calls*each, claiming)}
	}
}

func envelopes(ids ...string) []outboxstore.Envelope {
	all := make([]outboxstore.Envelope, len(ids))
	for i, id := range ids {
		all[i] = outboxstore.Envelope{Topic: "topic", Message: message.NewMessage(id, payload)}
	}
	return all
}

func newMariaDB(t *T) database {
	name := createDatabase(t, dialect.MySQL, t.mariadb)
	config, err := mysql.ParseDSN(t.mariadb)
	require.NoError(t, err)
	config.DBName = name
	return openDatabase(t, dialect.MySQL, config.FormatDSN(), mariaEffects, "outbox_messages_ids")
}

// mariaEffects has a primary key, because MariaDB tables without one share a lock.
const mariaEffects = `
	CREATE TABLE effects (
		id bigint NOT NULL AUTO_INCREMENT PRIMARY KEY, message_id varchar(255) NOT NULL, written_at datetime(6) NOT NULL DEFAULT now(6))`

func openMariaDB(t *T, dsn string, connections int) access {
	db, err := mysqluow.Open(dsn)
	require.NoError(t, err)
	keep(t, db, connections)
	return sqlAccess(db, dialect.MySQL, func(tx *sql.Tx) byHand { return mariaTx{sqlTx{tx: tx}} })
}

var mariaStaging = &staging{text: `INSERT IGNORE INTO inbox_messages (consumer, message_id) VALUES (?, ?)`, args: plainKey}

// mariaTx uses no prepared statements. The driver interpolates the arguments, so each statement takes one round trip.
type mariaTx struct{ sqlTx }

func (m mariaTx) effect(ctx context.Context, id string) error {
	_, err := m.tx.ExecContext(ctx, `INSERT INTO effects (message_id) VALUES (?)`, id)
	return err
}
