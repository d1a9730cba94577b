package control_test

import (
	"crypto/rand"
	"net/url"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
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

			_, err := role.erase(inbox.Erasure{Tenant: f.tenant})
			require.NoError(t, err)
			require.Empty(t, f.dump(f.secret))
			require.Zero(t, f.count("inbox_stored_rates WHERE tenant_id = 'acme'"))
		})
	}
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
