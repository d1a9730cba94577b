//go:build extended

package control_test

import (
	"context"
	"crypto/rand"
	"net/url"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

const dataPrivileges = "SELECT, INSERT, UPDATE, DELETE"

// erasingRole is a database role with privileges on single tables.
type erasingRole struct {
	owner     inboxFixture
	db        *harness.Database
	name, dsn string
}

// newErasingRole creates a role that can use the given tables.
func newErasingRole(owner inboxFixture, d *harness.Database, tables ...string) erasingRole {
	t := owner.t
	r := erasingRole{owner: owner, db: d, name: "eraser_" + strings.ToLower(rand.Text()[:16])}
	onCleanup := func(statement string) {
		t.Cleanup(func() {
			_, err := d.Exec(statement)
			require.NoError(t, err)
		})
	}

	owner.exec("CREATE USER " + r.name)
	onCleanup("DROP USER " + r.name)

	if d.Engine == "mariadb" {
		cfg, err := mysql.ParseDSN(d.DSN)
		require.NoError(t, err)
		cfg.User = r.name
		cfg.Passwd = ""
		r.dsn = cfg.FormatDSN()
		r.grant(dataPrivileges, "inbox_stored_numbers")
	} else {
		onCleanup("DROP OWNED BY " + r.name)
		address, err := url.Parse(d.DSN)
		require.NoError(t, err)
		address.User = url.User(r.name)
		r.dsn = address.String()
		r.grant("USAGE", "ALL SEQUENCES IN SCHEMA public")
	}

	r.grant(dataPrivileges, tables...)
	return r
}

func (r erasingRole) grant(privileges string, tables ...string) {
	for _, table := range tables {
		r.owner.exec("GRANT " + privileges + " ON " + table + " TO " + r.name)
	}
}

// erase uses new connections, which have the role's current privileges.
func (r erasingRole) erase(e inbox.Erasure) (inbox.EraseResult, error) {
	d := databases.Open(r.owner.t, r.db.Engine, r.dsn)
	defer d.Close()
	return inboxstore.New(storesOf(d).work).Erase(r.owner.t.Context(), e)
}

// dumpAll returns all rows, including those of the throttle's tables.
func (f inboxFixture) dumpAll() []string {
	rows := append(f.dump(""), f.dumpTable("inbox_stored_throttles")...)
	return append(rows, f.dumpTable("inbox_stored_rates")...)
}

func TestF5_EraseChangesNothingIfATableIsDenied(t *testing.T) {
	t.Parallel()

	erased := []string{
		"inbox_messages", "inbox_stored", "inbox_failures", "inbox_schema_attempts", "inbox_stored_throttles", "inbox_stored_rates",
	}
	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			d := databases.Fresh(t, engine)
			f := throttledFixture(t, storesOf(d))
			f.postpone("retrying", "")
			f.redeliver("never-stored")
			f.accept("canceled", "", 0) // is erased first, and needs the fewest privileges
			f.cancel(t.Context(), "canceled", true, inbox.StateCanceled)

			role := newErasingRole(f, d, erased...)
			before := f.dumpAll()
			requireDenied := func(privileges string, tables ...string) {
				t.Helper()
				for _, table := range tables {
					f.exec("REVOKE " + privileges + " ON " + table + " FROM " + role.name)
				}
				defer role.grant(privileges, tables...)

				_, err := role.erase(inbox.Erasure{Tenant: f.tenant})
				require.ErrorContains(t, err, tables[0], privileges)
				require.ErrorContains(t, err, "GRANT ")
				require.ElementsMatch(t, before, f.dumpAll(), "%s on %s", privileges, tables)
			}

			for _, table := range erased {
				requireDenied(dataPrivileges, table)
			}
			requireDenied(dataPrivileges, "inbox_stored_throttles", "inbox_stored_rates")
			requireDenied("DELETE", "inbox_stored_rates")
			requireDenied("DELETE", "inbox_schema_attempts")
			requireDenied("DELETE", "inbox_failures")
			requireDenied("INSERT", "inbox_stored")
			requireDenied("INSERT", "inbox_messages")
			requireDenied("UPDATE", "inbox_messages")
			requireDenied("DELETE", "inbox_messages")

			_, err := role.erase(inbox.Erasure{Tenant: f.tenant})
			require.NoError(t, err)
			require.Empty(t, f.dump(f.secret))
			require.Zero(t, f.count("inbox_stored_rates WHERE tenant_id = 'acme'"))
		})
	}
}

func TestF5_EraseOfBothStoresIsCompleteOrChangesNothing(t *testing.T) {
	onNewDatabases(t, enginesWithRoles, func(t *testing.T, d *harness.Database) {
		owner := throttledFixture(t, storesOf(d))
		schema := map[string]string{"postgres": "current_schema()", "mariadb": "database()"}[d.Engine]
		var all []string
		rows, err := d.Query("SELECT table_name FROM information_schema.tables WHERE table_schema = " + schema)
		require.NoError(t, err)
		defer rows.Close()

		for rows.Next() {
			var table string
			require.NoError(t, rows.Scan(&table))
			all = append(all, table)
		}
		require.NoError(t, rows.Err())

		role := newErasingRole(owner, d, all...)
		limited := storesOf(databases.Open(t, d.Engine, role.dsn))
		dump := func() (lines []string) {
			for _, table := range all {
				lines = append(lines, owner.dumpTable(table)...)
			}
			return lines
		}

		// Each erasure gets a new tenant, whose one message ID has another state for each consumer.
		fill := func() (f inboxFixture, id string) {
			f = owner
			id = rand.Text()
			f.tenant = "tenant-" + id
			f.secret = "secret-" + id

			f.accept(id, "", 0)
			f.consumer = "retrying"
			f.postpone(id, "")
			f.consumer = "processed"
			f.redeliver(id)

			require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
				e := outboxstore.Envelope{Topic: "invoices", Tenant: f.tenant, Message: message.NewMessage(id, []byte(f.secret))}
				_, err := outboxstore.New(f.work).Append(ctx, e)
				return err
			}))
			return f, id
		}

		requireAllOrNothing := func(denied string) {
			for _, byID := range []bool{false, true} {
				f, id := fill()
				e := inbox.Erasure{Tenant: f.tenant}
				if byID {
					e = inbox.Erasure{MessageID: id}
				}
				before := dump()

				result := storeapi.Erase(t.Context(), inboxstore.New(limited.work), outboxstore.New(limited.work), e)
				if result.Err() != nil {
					require.ElementsMatch(t, before, dump(), "without %s: %v", denied, result.Err())
					require.NoError(t, storeapi.Erase(t.Context(), inboxstore.New(f.work), outboxstore.New(f.work), e).Err())
				}

				require.Empty(t, f.dump(f.secret), denied)
				require.Equal(t, 1, f.count("outbox_messages WHERE erased_at IS NOT NULL AND message_id = '"+id+"'"), denied)
				require.Equal(t, 3, f.count("inbox_stored WHERE erased_at IS NOT NULL AND message_id = '"+id+"'"), denied)

				for _, table := range []string{"inbox_messages", "inbox_stored", "outbox_messages"} {
					f.exec("DELETE FROM " + table)
				}
			}
		}

		var grants []string
		for _, table := range all {
			for privilege := range strings.SplitSeq(dataPrivileges, ", ") {
				grants = append(grants, privilege+" ON "+table)
			}
		}
		if d.Engine == "postgres" {
			owner.exec("REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC")
			role.grant("EXECUTE", "ALL FUNCTIONS IN SCHEMA public")
			grants = append(grants,
				"USAGE ON ALL SEQUENCES IN SCHEMA public",
				"EXECUTE ON FUNCTION inbox_stored_valid",
				"EXECUTE ON FUNCTION outbox_messages_valid",
			)
		}

		for _, grant := range grants {
			owner.exec("REVOKE " + grant + " FROM " + role.name)
			requireAllOrNothing(grant)
			owner.exec("GRANT " + grant + " TO " + role.name)
		}
	})
}

func TestF5_EraseFailsUnderRowSecurity(t *testing.T) {
	t.Parallel()

	d := databases.Fresh(t, "postgres")
	f := throttledFixture(t, storesOf(d))
	f.postpone("retrying", "")
	role := newErasingRole(f, d, "ALL TABLES IN SCHEMA public")
	before := f.dumpAll()

	for _, table := range []string{"inbox_schema_attempts", "inbox_stored_rates"} {
		f.exec("ALTER TABLE " + table + " ENABLE ROW LEVEL SECURITY")
		for _, e := range []inbox.Erasure{{Tenant: f.tenant}, {Tenant: f.tenant, DryRun: true}, {MessageID: "retrying"}} {
			_, err := role.erase(e)
			require.ErrorContains(t, err, table+" DISABLE ROW LEVEL SECURITY")
		}
		f.exec("ALTER TABLE " + table + " DISABLE ROW LEVEL SECURITY")
	}

	require.ElementsMatch(t, before, f.dumpAll())

	f.exec("ALTER TABLE outbox_messages ENABLE ROW LEVEL SECURITY")
	_, err := role.erase(inbox.Erasure{Tenant: f.tenant})
	require.NoError(t, err, "the inbox's erasure does not use that table")
}

func TestF9_ForgetFailsUnderRowSecurity(t *testing.T) {
	t.Parallel()

	d := databases.Fresh(t, "postgres")
	f := newInboxFixture(t, storesOf(d))
	f.accept("canceled", "", 0)
	f.cancel(t.Context(), "canceled", true, inbox.StateCanceled)
	role := newErasingRole(f, d, "ALL TABLES IN SCHEMA public")
	f.exec("ALTER TABLE inbox_stored ENABLE ROW LEVEL SECURITY")

	_, err := forgetProcessed(t.Context(), storesOf(databases.Open(t, d.Engine, role.dsn)), f.consumer, nil)

	require.ErrorContains(t, err, "inbox_stored DISABLE ROW LEVEL SECURITY")
	require.Equal(t, inbox.Duplicate, f.redeliver("canceled"))
}

func TestEraseAfterTheThrottleTablesWereDropped(t *testing.T) {
	onFreshDatabases(t, func(t *testing.T, s stores) {
		f := throttledFixture(t, s)
		f.accept("accepted", "", 0)

		f.exec("DROP TABLE inbox_stored_throttles")
		_, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
		require.ErrorContains(t, err, "inbox_stored_throttles", "the other table still has the tenant's name")

		f.exec("DROP TABLE inbox_stored_rates")
		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Messages: 1, Canceled: 1})
	})
}
