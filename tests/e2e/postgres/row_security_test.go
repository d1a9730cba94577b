//go:build extended

package postgres_test

import (
	"context"
	"html"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/rowsecurity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	optionalTenant = `current_setting('app.tenant', true)`
	requiredTenant = `current_setting('app.tenant')` // fails a query if the tenant is not set
	hiddenRows     = "so rows may be hidden"
	disableOutbox  = "ALTER TABLE public.outbox_messages DISABLE ROW LEVEL SECURITY;"
)

// findRowSecurity returns the policies that restrict the role, or a zero value.
func findRowSecurity(t *testing.T, work *uow.UnitOfWork) rowsecurity.Finding {
	t.Helper()
	found, err := backend.Of(work).RowSecurity(t.Context())
	require.NoError(t, err)
	return found
}

func TestA14_RowSecurityIsFoundOnEveryTable(t *testing.T) {
	t.Parallel()
	db, dsn := fixture.OpenPostgresDSN(t)
	d := dialect.Postgres.WithNames(dialect.Names{Schema: "app", Inbox: "seen", Stored: "jobs", Failures: "failed", Outbox: "events", Version: "meta"})
	db.MustExec(`CREATE SCHEMA app`)
	require.NoError(t, migrate.Up(t.Context(), db.DB, d))
	require.NoError(t, migrate.Throttle(t.Context(), db.DB, d))
	var tables []string
	require.NoError(t, db.Select(&tables, `SELECT 'app.' || tablename FROM pg_tables WHERE schemaname = 'app' ORDER BY tablename`))
	require.Subset(t, tables, []string{"app.seen", "app.jobs_rates", "app.meta_history"})
	role, roleDSN := fixture.ServiceRole(t, db, dsn, "app")
	work := uow.New(uow.SQLX(fixture.OpenPlain(t, roleDSN)), d)

	db.MustExec(`CREATE TABLE app.invoices (); ALTER TABLE app.invoices ENABLE ROW LEVEL SECURITY; ALTER TABLE public.outbox_messages ENABLE ROW LEVEL SECURITY`)
	require.Zero(t, findRowSecurity(t, work), "these tables belong to the application and to another service")

	for _, table := range tables {
		db.MustExec(`ALTER TABLE ` + table + ` ENABLE ROW LEVEL SECURITY`)
	}
	warning := findRowSecurity(t, work)
	require.Equal(t, "row-level security is active for the role "+role+" on "+strings.Join(tables, ", ")+", "+hiddenRows, warning.Cause)
	for _, err := range []error{inboxstore.New(work).Check(t.Context()), outboxstore.New(work).Check(t.Context())} {
		require.ErrorContains(t, err, "ALTER TABLE app.meta DISABLE ROW LEVEL SECURITY;")
		require.NotContains(t, err.Error(), "migrat")
	}

	db.MustExec(warning.Remedy[strings.Index(warning.Remedy, "ALTER TABLE"):strings.LastIndex(warning.Remedy, ";")])
	require.Zero(t, findRowSecurity(t, work))
	require.NoError(t, inboxstore.New(work).Check(t.Context()))

	db.MustExec(`ALTER TABLE app.events ENABLE ROW LEVEL SECURITY; DELETE FROM app.meta`)
	require.ErrorContains(t, inboxstore.New(work).Check(t.Context()), "the tables have no version", "no policy hides this row")
}

func TestA14_RowSecurityDependsOnTheRole(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	role, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	db.MustExec(`ALTER TABLE inbox_failures ENABLE ROW LEVEL SECURITY`)

	for _, driver := range fixture.Drivers {
		require.Contains(t, findRowSecurity(t, driver.Open(t, roleDSN, 1).Work).Cause, "on public.inbox_failures, "+hiddenRows, driver.Name)
	}

	service := fixture.OpenPlain(t, roleDSN)
	work := uow.New(uow.SQLX(service), dialect.Postgres)
	for _, step := range []struct {
		change string
		active bool
	}{
		{`ALTER TABLE inbox_failures OWNER TO ` + role, false},
		{`ALTER TABLE inbox_failures FORCE ROW LEVEL SECURITY`, true},
		{`ALTER ROLE ` + role + ` BYPASSRLS`, false},
		{`ALTER ROLE ` + role + ` NOBYPASSRLS`, true},
		{`CREATE POLICY others ON inbox_failures TO pg_monitor USING (true)`, true},
		{`CREATE POLICY reads ON inbox_failures FOR SELECT USING (true)`, true},
		{`CREATE POLICY everything ON inbox_failures TO ` + role + ` USING (true) WITH CHECK (attempts < 3)`, true},
		{`ALTER POLICY everything ON inbox_failures WITH CHECK (true)`, false},
		{`CREATE POLICY tenant ON inbox_failures USING (consumer = 'a')`, false},
		{`CREATE POLICY narrow ON inbox_failures AS RESTRICTIVE FOR DELETE USING (consumer = 'a')`, true},
		{`ALTER POLICY narrow ON inbox_failures TO pg_monitor`, false},
		{`DROP POLICY everything ON inbox_failures; REVOKE INSERT, UPDATE, DELETE ON inbox_failures FROM ` + role, false},
	} {
		db.MustExec(step.change)
		require.Equal(t, step.active, findRowSecurity(t, work).Found(), step.change)
	}
}

func TestA27_RowSecurityFailsStartup(t *testing.T) {
	for _, tenant := range []string{optionalTenant, requiredTenant} {
		t.Run(tenant, func(t *testing.T) {
			t.Parallel()
			db, dsn := fixture.OpenPostgresDSN(t)
			fixture.IsolateTenants(t, db, tenant)
			_, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
			work := uow.New(uow.SQLX(fixture.OpenPlain(t, roleDSN)), dialect.Postgres)

			forwarder, err := outboxstore.NewForwarder(outboxstore.New(work), &fake.Publisher{}, outboxstore.ForwarderConfig{})
			require.NoError(t, err)
			r, _ := strictRouter(t, work, &fake.Publisher{}, watermill.NopLogger{})

			for _, run := range []func(context.Context) error{forwarder.Run, r.Run, outboxstore.New(work).Check} {
				err := run(t.Context())
				require.ErrorContains(t, err, hiddenRows)
				require.ErrorContains(t, err, disableOutbox)
			}
		})
	}
}

func TestA27_RouterIgnoresPoliciesOnTablesThatItDoesNotUse(t *testing.T) {
	t.Parallel()
	db, dsn := fixture.OpenPostgresDSN(t)
	db.MustExec(`ALTER TABLE inbox_schema_history ENABLE ROW LEVEL SECURITY; ALTER TABLE outbox_messages_recurring ENABLE ROW LEVEL SECURITY`)
	_, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	work := uow.New(uow.SQLX(fixture.OpenPlain(t, roleDSN)), dialect.Postgres)

	_, start := strictRouter(t, work, &fake.Publisher{}, watermill.NopLogger{})
	start()
}

func TestEraseFailsUnderRowSecurity(t *testing.T) {
	t.Parallel()
	db, dsn := fixture.OpenPostgresDSN(t)
	_, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	work := fixture.PQPrepared.Open(t, roleDSN, 2).Work
	fixture.IsolateTenants(t, db, optionalTenant)

	requireFailures := func(ctx context.Context) error {
		e := inboxstore.Erasure{Tenant: "acme"}
		_, err := inboxstore.New(work).Erase(ctx, e)
		require.ErrorContains(t, err, hiddenRows)
		_, err = outboxstore.New(work).Erase(ctx, e)
		require.ErrorContains(t, err, disableOutbox)
		return nil
	}

	require.NoError(t, requireFailures(t.Context()))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, work.Do(ctx, requireFailures))
}

func TestConsoleWarnsOfRowSecurity(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	var tables []string
	require.NoError(t, db.Select(&tables, `SELECT tablename FROM pg_tables WHERE schemaname = 'public'`))

	for _, table := range tables { // all of them make the longest remedy
		db.MustExec(`ALTER TABLE ` + table + ` ENABLE ROW LEVEL SECURITY`)
	}

	_, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	service := uow.New(uow.SQLX(fixture.OpenPlain(t, roleDSN)), dialect.Postgres)
	owner := uow.New(uow.SQLX(db), dialect.Postgres)
	remedy := findRowSecurity(t, service).Remedy
	require.Contains(t, remedy, disableOutbox)

	for name, c := range map[string]struct {
		inbox, outbox *uow.UnitOfWork
		warnings      int
	}{"both stores": {service, service, 1}, "only the outbox": {owner, service, 1}, "neither store": {owner, owner, 0}} {
		handler, err := console.New(console.Config{
			Inbox: inboxstore.New(c.inbox), Outbox: outboxstore.New(c.outbox), Logger: watermill.NopLogger{},
			Access: func(*http.Request) console.Access { return console.Operator },
		})
		require.NoError(t, err)

		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))

		page := html.UnescapeString(w.Body.String())
		require.Equal(t, http.StatusOK, w.Code, page)
		require.Equal(t, c.warnings, strings.Count(page, hiddenRows), "%s: %s", name, page)
		require.Equal(t, c.warnings, strings.Count(page, remedy), "%s: %s", name, page)
	}
}
