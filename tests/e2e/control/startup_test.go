//go:build extended

package control_test

import (
	"context"
	"crypto/rand"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var (
	allEngines       = []string{"sqlite", "postgres", "mariadb"}
	enginesWithRoles = allEngines[1:]
)

// onNewDatabases runs a test that changes the tables or their privileges.
func onNewDatabases(t *testing.T, engines []string, run func(*testing.T, *harness.Database)) {
	t.Parallel()
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			run(t, databases.Fresh(t, engine))
		})
	}
}

func execAtCleanup(t *testing.T, d *harness.Database, statement string) {
	t.Cleanup(func() {
		_, err := d.Exec(statement)
		require.NoError(t, err)
	})
}

// limitedRole creates a role that can only read the schema version, and returns stores that use it.
func limitedRole(t *testing.T, d *harness.Database) (role string, s stores) {
	role = "service_" + strings.ToLower(rand.Text()[:16])
	outboxExec(t, d.DB, "CREATE USER "+role)
	execAtCleanup(t, d, "DROP USER "+role)
	outboxExec(t, d.DB, d.Dialect.Rewrite("GRANT SELECT ON inbox_schema TO "+role))

	var dsn string
	if d.Engine == "mariadb" {
		cfg, err := mysql.ParseDSN(d.DSN)
		require.NoError(t, err)
		cfg.User = role
		cfg.Passwd = ""
		dsn = cfg.FormatDSN()
	} else {
		execAtCleanup(t, d, "DROP OWNED BY "+role)
		address, err := url.Parse(d.DSN)
		require.NoError(t, err)
		address.User = url.User(role)
		dsn = address.String()
	}

	limited := databases.Open(t, d.Engine, dsn)
	limited.Dialect = d.Dialect
	return role, storesOf(limited)
}

// applyGrants runs the GRANT statements in the text of err as the owner, and returns them.
func applyGrants(t *testing.T, d *harness.Database, err error) string {
	t.Helper()
	require.ErrorContains(t, err, "lacks privileges")

	grants := regexp.MustCompile(`GRANT [A-Z, ]+ ON [^;]+;`).FindAllString(err.Error(), -1)
	for _, grant := range grants {
		outboxExec(t, d.DB, grant)
	}
	return strings.Join(grants, "\n")
}

// startupError starts and stops a router, and returns the error of its startup.
func startupError(t *testing.T, cfg router.Config) error {
	r, err := router.New(cfg, testlog.New())
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running, err := testutil.Start(ctx, r)
	if err != nil {
		return err
	}

	cancel()
	return running.Wait()
}

// runToEnd calls run in the background, and returns a function that waits for its result.
func runToEnd(t *testing.T, run func(context.Context) error) (wait func() error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)

	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	return func() error { return <-result }
}

func TestA27_StartupPrintsTheGrantsThatFixIt(t *testing.T) {
	onNewDatabases(t, enginesWithRoles, func(t *testing.T, d *harness.Database) {
		role, s := limitedRole(t, d)

		inboxOnly := router.Config{Inbox: s.inbox}
		grants := applyGrants(t, d, startupError(t, inboxOnly))
		require.Contains(t, grants, "inbox_schema_routers")
		require.NotRegexp(t, "outbox_|history|throttles", grants)
		require.NoError(t, startupError(t, inboxOnly))

		both := router.Config{Inbox: s.inbox, Outbox: s.outbox}
		require.NotRegexp(t, `[."]inbox_|recurring`, applyGrants(t, d, startupError(t, both)))
		require.NoError(t, startupError(t, both))

		recurring := controlsConfig(s.work)
		require.Contains(t, applyGrants(t, d, startupError(t, recurring)), "outbox_messages_recurring")

		for _, privilege := range []string{"SELECT", "INSERT", "UPDATE", "DELETE"} {
			outboxExec(t, d.DB, "REVOKE "+privilege+" ON inbox_schema_pauses FROM "+role)
			require.Regexp(t, "^GRANT "+privilege+" ON [^;]*inbox_schema_pauses[^;]*;$", applyGrants(t, d, startupError(t, recurring)))
		}
		require.NoError(t, startupError(t, recurring))
	})
}

func TestA27_StartupChecksTablesWithCustomNames(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		names := dialect.Names{Inbox: "seen", Stored: "jobs", Failures: "failed", Outbox: "order", Version: "version"}
		if d.Engine == "postgres" {
			names.Schema = "shop"
			outboxExec(t, d.DB, "CREATE SCHEMA shop")
		}
		d.Dialect = d.Dialect.WithNames(names)
		s := storesOf(d)
		require.ErrorContains(t, startupError(t, controlsConfig(s.work)), "the tables do not exist; run the migrations")
		require.NoError(t, migrate.Up(t.Context(), d.DB, d.Dialect))

		if d.Engine != "sqlite" {
			_, s = limitedRole(t, d)
			applyGrants(t, d, startupError(t, controlsConfig(s.work)))
		}
		require.NoError(t, startupError(t, controlsConfig(s.work)))
	})
}

func TestA27_StartupListsEveryProblem(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		outboxExec(t, d.DB, "DROP TABLE inbox_schema_attempts")
		outboxExec(t, d.DB, "ALTER TABLE inbox_schema_pauses DROP COLUMN ends_at")
		for index, table := range map[string]string{"inbox_stored_lapsed": "inbox_stored", "outbox_messages_topic": "outbox_messages"} {
			outboxExec(t, d.DB, "DROP INDEX "+index+map[string]string{"mariadb": " ON " + table}[d.Engine])
		}

		err := startupError(t, controlsConfig(storesOf(d).work))

		require.ErrorContains(t, err, "missing: inbox_schema_pauses.ends_at, inbox_schema_attempts;")
		require.ErrorContains(t, err, "incomplete: inbox_stored_lapsed, outbox_messages_topic;")
		require.ErrorContains(t, err, "watermill-inbox migrate up")
	})
}

func TestA27_StartupChecksOtherObjectsOfPostgreSQL(t *testing.T) {
	onNewDatabases(t, []string{"postgres"}, func(t *testing.T, d *harness.Database) {
		outboxExec(t, d.DB, "REVOKE EXECUTE ON FUNCTION inbox_stored_valid FROM PUBLIC")
		role, s := limitedRole(t, d)
		cfg := router.Config{Inbox: s.inbox}

		grants := applyGrants(t, d, startupError(t, cfg))
		require.Contains(t, grants, "GRANT EXECUTE ON FUNCTION public.inbox_stored_valid TO "+role)
		require.Contains(t, grants, "GRANT USAGE ON SEQUENCE public.inbox_stored_seq_seq TO "+role)
		require.NoError(t, startupError(t, cfg))

		outboxExec(t, d.DB, "DROP INDEX inbox_messages_handled")
		require.ErrorContains(t, startupError(t, cfg), "incomplete: inbox_messages_handled;")
		outboxExec(t, d.DB, "CREATE INDEX equivalent ON inbox_messages (recorded_at)")
		require.NoError(t, startupError(t, cfg))

		// The default search_path starts with the role's schema.
		outboxExec(t, d.DB, "CREATE SCHEMA "+role+"; GRANT USAGE ON SCHEMA "+role+" TO "+role)
		outboxExec(t, d.DB, "ALTER TABLE inbox_schema_pauses SET SCHEMA "+role)
		require.ErrorContains(t, startupError(t, cfg), "not in one schema: search_path finds public.inbox_schema, but "+role+".inbox_schema_pauses")
	})
}

func TestA27_StartupAcceptsEveryGrantThatAllowsASequence(t *testing.T) {
	onNewDatabases(t, []string{"postgres"}, func(t *testing.T, d *harness.Database) {
		role, s := limitedRole(t, d)
		cfg := router.Config{Inbox: s.inbox, Outbox: s.outbox, Publisher: new(fake.Publisher)}
		outboxExec(t, d.DB, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO "+role)

		for privileges, suffice := range map[string]bool{"USAGE": true, "SELECT, UPDATE": true, "SELECT": false, "UPDATE": false} {
			outboxExec(t, d.DB, "GRANT "+privileges+" ON ALL SEQUENCES IN SCHEMA public TO "+role)
			err := startupError(t, cfg)
			outboxExec(t, d.DB, "REVOKE ALL ON ALL SEQUENCES IN SCHEMA public FROM "+role)

			if suffice {
				require.NoError(t, err, privileges)
			} else {
				require.ErrorContains(t, err, "GRANT USAGE ON SEQUENCE", privileges)
			}
		}
	})
}

func TestA27_StartupCheckDoesNotWaitForWriters(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		s := storesOf(d)
		topicAppend(t, s, "invoices", "", "a")
		pauseFor(t, s.inbox, 0, "")

		tx, err := databases.Open(t, d.Engine, d.DSN).BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { require.NoError(t, tx.Rollback()) }()
		for _, statement := range []string{"UPDATE outbox_messages SET attempt = 1", "UPDATE inbox_schema_pauses SET reason = 'locked'"} {
			_, err = tx.Exec(statement)
			require.NoError(t, err)
		}

		needs := schema.Needs{Inbox: true, Outbox: true, Recurring: true, Access: schema.Serve}
		require.NoError(t, runToEnd(t, func(ctx context.Context) error { return schema.Check(ctx, s.work, needs) })())
	})
}

func TestA27_StandaloneForwarderNeedsOnlyWhatItUses(t *testing.T) {
	onNewDatabases(t, enginesWithRoles, func(t *testing.T, d *harness.Database) {
		topicAppend(t, storesOf(d), "invoices", "", "a")
		topicAppend(t, storesOf(d), "invoices", "customer", "b", "c")
		_, s := limitedRole(t, d)
		publisher := &fake.Publisher{}
		forwarder := topicForwarder(t, s.outbox, publisher, outboxstore.ForwarderConfig{})

		grants := applyGrants(t, d, runToEnd(t, forwarder.Run)())
		require.NotRegexp(t, "inbox_(messages|stored|failures)|SEQUENCE|_numbers", grants)
		require.Empty(t, publisher.IDs())

		topicRun(t, forwarder.Run)
		testutil.EventuallyEqual(t, "the published rows", 3, func() int {
			return outboxCount(t, d.DB, "outbox_messages WHERE state = 'forwarded'")
		})
	})
}

func TestA27_ReadersNeedNoPrivilegeToWrite(t *testing.T) {
	onNewDatabases(t, enginesWithRoles, func(t *testing.T, d *harness.Database) {
		role, s := limitedRole(t, d)
		store := inboxstore.New(s.work)

		require.NotRegexp(t, "INSERT|UPDATE|DELETE|SEQUENCE", applyGrants(t, d, store.Check(t.Context())))
		require.NoError(t, store.Check(t.Context()))

		outboxExec(t, d.DB, "GRANT SELECT ON inbox_schema_pauses TO "+role)
		pauseFor(t, storesOf(d).inbox, time.Hour, "")
		require.NotZero(t, onlyPause(t, store).Until)
	})
}

func TestF7_OtherSchemaVersionFailsStartup(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		s := storesOf(d)
		for version, remedy := range map[string]string{"1": "migrate up", "3": "upgrade the library"} {
			outboxExec(t, d.DB, "UPDATE inbox_schema SET version = "+version)

			forwarder := topicForwarder(t, s.outbox, &fake.Publisher{}, outboxstore.ForwarderConfig{})
			for _, err := range []error{startupError(t, controlsConfig(s.work)), runToEnd(t, forwarder.Run)()} {
				require.ErrorContains(t, err, "the tables are at version "+version+", but this release requires version 2")
				require.ErrorContains(t, err, remedy)
			}
		}
	})
}

func TestF7_OtherSchemaVersionStopsRunningProcesses(t *testing.T) {
	for name, migration := range map[string][]string{
		"only the version": {"UPDATE inbox_schema SET version = 3"},
		"the pauses too":   {"ALTER TABLE inbox_schema_pauses DROP COLUMN ends_at", "UPDATE inbox_schema SET version = 3"},
	} {
		t.Run(name, func(t *testing.T) {
			onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
				s := storesOf(d)
				var waits []func() error
				for _, cfg := range []router.Config{{Inbox: s.inbox}, {Outbox: s.outbox}, {Outbox: s.outbox, Publisher: &fake.Publisher{}}} {
					r, err := router.New(cfg, testlog.New())
					require.NoError(t, err)
					waits = append(waits, runToEnd(t, r.Run))
					<-r.Running()
				}
				waits = append(waits, runToEnd(t, topicForwarder(t, s.outbox, &fake.Publisher{}, outboxstore.ForwarderConfig{}).Run))
				testutil.EventuallyEqual(t, "the heartbeats", len(waits), func() int { return outboxCount(t, d.DB, "inbox_schema_routers") })

				for _, statement := range migration {
					outboxExec(t, d.DB, statement)
				}

				for _, wait := range waits {
					require.ErrorContains(t, wait(), "the tables are at version 3")
				}
			})
		})
	}
}

func TestF7_UnreadablePausesDelayMessagesButStopNoProcess(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		s := storesOf(d)
		log := testlog.New()
		publisher := &fake.Publisher{}
		var runs pauseRuns
		broker := newPauseBroker(1)
		r, err := router.New(router.Config{Inbox: s.inbox, Outbox: s.outbox, Publisher: publisher}, log)
		require.NoError(t, err)
		r.AddConsumerHandler("billing", "orders", broker, runs.handle)
		runUntilCanceled(t, r)

		// Any pause expires the caches of this process, so the router must read the pauses for the next messages.
		outboxExec(t, d.DB, "ALTER TABLE inbox_schema_pauses RENAME TO hidden")
		_, err = privateStores(t).inbox.Pause(t.Context(), inbox.Pause{Name: "other"})
		require.NoError(t, err)
		testutil.Eventually(t, "a failed claim", func() bool { return log.Has("error", "outbox_claim_failed") }, testutil.Showing(log.String))
		broker.Send("a")
		topicAppend(t, s, "invoices", "", "b")
		testutil.Eventually(t, "a failed delivery", func() bool { return log.Has("error", "message_uuid=a") }, testutil.Showing(log.String))
		require.Empty(t, runs.list())
		require.Empty(t, publisher.IDs())

		outboxExec(t, d.DB, "ALTER TABLE hidden RENAME TO inbox_schema_pauses")
		runs.await(t, 1)
		awaitPublished(t, publisher, 1)
	})
}

func TestF7_EmptiedVersionTableFailsOnlyTheStartup(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		s := storesOf(d)
		outboxExec(t, d.DB, "DELETE FROM inbox_schema")

		list, err := s.inbox.Pauses(t.Context())
		require.NoError(t, err)
		require.Nil(t, list)

		pauseFor(t, s.inbox, time.Hour, "")
		require.NotZero(t, onlyPause(t, s.inbox).Until)

		require.ErrorContains(t, startupError(t, controlsConfig(s.work)), "the tables have no version")
	})
}

func TestA27_RouterStartsOnAReadOnlyDatabase(t *testing.T) {
	onNewDatabases(t, allEngines, func(t *testing.T, d *harness.Database) {
		readOnly := databases.Open(t, d.Engine, d.DSN)
		readOnly.SetMaxOpenConns(1)
		outboxExec(t, readOnly.DB, map[string]string{
			"sqlite":   "PRAGMA query_only = ON",
			"postgres": "SET default_transaction_read_only = on",
			"mariadb":  "SET SESSION TRANSACTION READ ONLY",
		}[d.Engine])
		s := storesOf(readOnly)

		require.NoError(t, startupError(t, router.Config{Inbox: s.inbox, Outbox: s.outbox}))
	})
}
