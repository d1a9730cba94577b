//go:build extended

package control_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// recurringDeployments runs one release at a time on an SQL store. It simulates outages by moving the
// stored progress into the past.
type recurringDeployments struct {
	*recurringReplicas
	stores
}

// run runs a release until its schedule has caught up, and returns the number of ticks that it sent.
func (d recurringDeployments) run(service string, schedule router.Recurring, caughtUp func() bool) int {
	before := d.broker.Count()
	stop := d.start(service, schedule)
	testutil.Eventually(d.t, "the schedule to catch up", caughtUp, testutil.Showing(d.log.String))
	stop()
	_, err := topicForwarder(d.t, d.stores.outbox, &d.broker, outboxstore.ForwarderConfig{DeleteForwarded: true}).RunOnce(d.t.Context())
	require.NoError(d.t, err)
	return d.broker.Count() - before
}

func (d recurringDeployments) year(year int) string {
	at := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
	if d.work.Dialect().Name == "postgres" {
		return at.Format("'2006-01-02T15:04:05Z'")
	}
	return fmt.Sprint(at.UnixMicro())
}

func (d recurringDeployments) outage() {
	_, err := d.db.Exec("UPDATE outbox_messages_schedules SET done_until = " + d.year(2001))
	require.NoError(d.t, err)
}

func (d recurringDeployments) has(table, condition string) func() bool {
	return func() bool {
		var n int
		require.NoError(d.t, d.db.QueryRow("SELECT count(*) FROM "+table+" WHERE "+condition).Scan(&n))
		return n > 0
	}
}

func (d recurringDeployments) current(name string) func() bool {
	return d.has("outbox_messages_schedules", "name = '"+name+"' AND done_until > "+d.year(2002))
}

func TestF4_ChangingServiceRepeatsNoTick(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		d := recurringDeployments{newRecurringReplicas(t, s), s}
		job := router.Recurring{Name: "job", Cron: "@yearly", Topic: "jobs", CatchUp: 3}
		other := router.Recurring{Name: "job", Cron: "@yearly", Topic: "other", CatchUp: 1}
		require.Zero(t, d.run("", job, d.current("job")))
		require.Zero(t, d.run("other", other, d.current("other/job")))

		d.outage()
		require.Equal(t, 3, d.run("shop", job, d.current("shop/job")))
		require.True(t, d.current("job")(), "an earlier release reads only this row after a rollback")
		require.Zero(t, d.run("store", job, d.current("store/job")))
		require.Equal(t, 1, d.run("other", other, d.current("other/job")), "a schedule with another topic has its own ticks")

		d.outage()
		require.Equal(t, 3, d.run("", job, d.current("job")))
		require.True(t, d.current("shop/job")() && d.current("store/job")())
	})
}

func TestF4_ChangedExpressionIsDetectedAfterAnOutage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		d := recurringDeployments{newRecurringReplicas(t, s), s}
		job := router.Recurring{Name: "job", Cron: "@yearly", Topic: "jobs", CatchUp: 1}
		d.run("", job, d.current("job"))
		d.outage()

		job.Cron = "0 0 1 jan *"
		require.Equal(t, 1, d.run("", job, d.current("job")), "another spelling is not a change")

		d.outage()
		job.Cron = "0 2 1 1 *"
		require.Zero(t, d.run("", job, d.has("outbox_messages_recurring", "since IS NOT NULL")))
		require.Zero(t, d.run("shop", job, d.has("outbox_messages_recurring", "name = 'shop/job' AND since IS NOT NULL")))
		require.Equal(t, 1, d.log.Count("info", "recurring_expression_changed"), d.log)
	})
}

func TestF4_RollbackOfServiceAndExpressionRepeatsNoTick(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		old := router.Recurring{Name: "job", Cron: "0 1,2 * * *", Topic: "jobs", CatchUp: 7}
		changed := old
		changed.Cron = "0 1,3 * * *"
		r.runFor(30*time.Minute, old)
		stop := r.start("shop", changed)
		time.Sleep(3 * time.Hour)
		stop()
		_, err := s.outbox.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Second, Dead: time.Hour})
		require.NoError(t, err)

		r.runFor(time.Minute, old)
		require.Equal(t, "01:00 02:00 03:00", r.times("15:04"))
	})
}

func TestF4_ServiceDoesNotAdvanceAScheduleWithOtherTimes(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		early := router.Recurring{Name: "job", Cron: "0 2 * * *", Topic: "jobs", CatchUp: 7}
		late := early
		late.Cron = "0 3 * * *"
		stopEarly := r.start("shop", early)
		time.Sleep(time.Minute)
		defer r.start("store", late)()

		time.Sleep(time.Hour)
		stopEarly()
		time.Sleep(3 * time.Hour)
		defer r.start("shop", early)()

		time.Sleep(time.Minute)
		require.Contains(t, r.times("15:04"), "02:00")
	})
}

// The fake clock starts at midnight. Each release runs until 01:30, and the next starts at 15:00.
func TestF4_ChangedScheduleDoesNotCatchUp(t *testing.T) {
	daily := router.Recurring{Name: "job", Cron: "0 1 * * *", Topic: "jobs", CatchUp: 7}
	later := daily
	elsewhere := daily
	later.Cron = "0 2 * * *"
	elsewhere.Location = time.FixedZone("", -3600)

	for name, c := range map[string]struct {
		service  string
		schedule router.Recurring
	}{"expression": {"", later}, "time zone": {"", elsewhere}, "expression and service": {"shop", later}} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				r := newRecurringReplicas(t, s)
				r.runFor(90*time.Minute, daily)
				time.Sleep(810 * time.Minute)

				for _, d := range []time.Duration{time.Second, 12 * time.Hour} { // a second start must not catch up either
					stop := r.start(c.service, c.schedule)
					time.Sleep(d)
					stop()
				}

				if c.service == "" { // with other times and another name, the schedule could be another service's
					time.Sleep(24 * time.Hour)
					r.runFor(time.Second, daily) // a rollback
				}

				require.Equal(t, "1 01:00 2 02:00", r.times("2 15:04"))
			})
		})
	}
}

func TestF4_ReplicasWithTwoExpressionsSendEachTickOnce(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		old := router.Recurring{Name: "job", Cron: "0,20,40 * * * *", Topic: "jobs", CatchUp: 7}
		changed := old
		changed.Cron = "0,30 * * * *"
		stopOld := r.start("", old)
		time.Sleep(35 * time.Minute)
		stopCanary := r.start("", changed)
		time.Sleep(time.Hour)
		stopCanary()
		time.Sleep(10 * time.Minute)
		stopOld()
		time.Sleep(40 * time.Minute)

		r.runFor(time.Second, old) // the canary has not cost the old expression its missed ticks
		require.Equal(t, "00:20 00:40 01:00 01:20 01:30 01:40 02:00 02:20", r.times("15:04"))
		require.Equal(t, 1, r.log.Count("info", "recurring_expression_changed"), r.log)
	})
}

func TestF4_ServicesWithOneScheduleNameSendTheirOwnTicks(t *testing.T) {
	differences := map[string]func(*recurringReplicas, *router.Recurring){
		"payload":         func(_ *recurringReplicas, job *router.Recurring) { job.Payload = []byte("shipping") },
		"metadata":        func(_ *recurringReplicas, job *router.Recurring) { job.Metadata = message.Metadata{"for": "shipping"} },
		"NewService":      func(r *recurringReplicas, _ *router.Recurring) { r.newService = true },
		"program":         func(r *recurringReplicas, _ *router.Recurring) { r.program = "example.com/shipping" },
		"unknown program": func(r *recurringReplicas, _ *router.Recurring) { r.program = "command-line-arguments" },
	}

	for name, change := range differences {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				d := recurringDeployments{newRecurringReplicas(t, s), s}
				d.accepted = []string{"shared_outbox_unfiltered"}
				billing := router.Recurring{Name: "job", Cron: "@yearly", Topic: "jobs", CatchUp: 1}
				shipping := billing
				runBoth := func() int {
					d.newService = false
					d.program = "example.com/billing"
					sent := d.run("billing", billing, d.current("billing/job"))
					change(d.recurringReplicas, &shipping)
					return sent + d.run("shipping", shipping, d.current("shipping/job"))
				}
				require.Zero(t, runBoth())

				d.outage()

				require.Equal(t, 2, runBoth())
				ids := d.broker.IDs()
				require.NotEqual(t, ids[0], ids[1])
			})
		})
	}
}

// An earlier release stored neither the program nor a hash of the metadata. It has sent the first tick, under an ID without the service.
func TestF4_UpgradeRepeatsNoTick(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		d := recurringDeployments{newRecurringReplicas(t, s), s}
		job := router.Recurring{Name: "job", Cron: "@yearly", Topic: "jobs", CatchUp: 1, Metadata: message.Metadata{"kind": "report"}}
		d.run("", job, d.current("job"))
		d.outage()
		require.Equal(t, 1, d.run("", job, d.current("job")))
		outboxExec(t, s.db, "UPDATE outbox_messages_schedules SET name = 'shop/job'")
		outboxExec(t, s.db, "UPDATE outbox_messages_recurring SET name = 'shop/job', metadata_hash = NULL, program = ''")

		require.Zero(t, d.run("store", job, d.current("store/job")), "an upgrade with a new service name")
		d.outage()
		require.Equal(t, 1, d.run("store", job, d.current("store/job")))
		require.Zero(t, d.run("shop", job, d.has("outbox_messages_recurring", "name = 'shop/job' AND metadata_hash IS NOT NULL")))
	})
}

// Both names run during a rolling deployment, and have different expressions.
func TestF4_RenamedServiceSendsASharedTickOnce(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		old := router.Recurring{Name: "job", Cron: "0,20 * * * *", Topic: "jobs", CatchUp: 1}
		changed := old
		changed.Cron = "0,30 * * * *"
		topicPause(t, s, "jobs") // keeps the rows in the outbox
		r.start("shop", old)
		time.Sleep(time.Minute)
		r.start("store", changed)

		time.Sleep(70 * time.Minute)
		topicResume(t, s, "jobs")
		time.Sleep(time.Minute)

		require.Equal(t, "00:20 00:30 01:00", r.times("15:04"))
	})
}

// Without its definitions, a schedule could send past ticks after a change.
func TestF4_ScheduleFailsWhileItsDefinitionsAreMissing(t *testing.T) {
	t.Parallel()

	s := storesOf(databases.Fresh(t, "sqlite"))
	d := recurringDeployments{newRecurringReplicas(t, s), s}
	d.start("", router.Recurring{Name: "job", Cron: "* * * * * *", Topic: "jobs", CatchUp: 1})
	awaitPublished(t, &d.broker, 1)

	outboxExec(t, s.db, "ALTER TABLE outbox_messages_recurring RENAME TO hidden")
	testutil.Eventually(t, "the failure", func() bool { return d.log.Has("error", "recurring_failed") }, testutil.Showing(d.log.String))
	sent := outboxCount(t, s.db, "outbox_messages")

	outboxExec(t, s.db, "ALTER TABLE hidden RENAME TO outbox_messages_recurring")
	awaitPublished(t, &d.broker, sent+1)
}

func TestF4_DefinitionsAreFoundByIndex(t *testing.T) {
	renameCostDatabases(t, func(t *testing.T, d *harness.Database) {
		const table = "outbox_messages_recurring"
		fill := func() {
			renameCostExec(t, d, `INSERT INTO `+table+` (schedule, name, cron, zone_hash, topic_hash, payload_hash)
				SELECT i, i, '', '', '', '' FROM `+renameCostNumbers())
		}

		if d.Engine == "sqlite" {
			fill()
			renameCostRequireSearch(t, d, "recurring_definitions.sql", "list_definitions", "job")
			return
		}

		s := storesOf(d)
		r := recurringDeployments{newRecurringReplicas(t, s), s}
		readsOfRouter := func(schedule string) int {
			before := renameCostRead(t, d, table)
			r.run("", router.Recurring{Name: schedule, Cron: "@yearly", Topic: "jobs", CatchUp: 1}, r.current(schedule))
			return renameCostRead(t, d, table) - before
		}

		// MariaDB also counts the catalog's rows, which the router reads at startup.
		onEmptyTable := readsOfRouter("first")
		fill()

		require.Less(t, readsOfRouter("job")-onEmptyTable, renameCostRows/4)
	})
}
