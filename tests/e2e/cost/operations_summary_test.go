package cost_test

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
)

// summaryChecks also run beside a backlog.
var summaryChecks = []operation{
	{"summary: check the outbox", func(ctx context.Context, f *fixture) {
		const limit = 20
		f.statement(ctx, "summary.sql backlog", limit)
		f.statement(ctx, "summary.sql last_published", limit)
	}},
}

// summaryOperations need migrations 8 and 9.
var summaryOperations = []operation{
	{"summary: report", func(ctx context.Context, f *fixture) { // the routers limit the size of this table
		if f.reverted {
			return
		}

		routers := activity.NewHeartbeatTable(f.work)
		id := f.id()
		check(routers.Write(ctx, activity.Heartbeat{ID: id, Report: &activity.Report{Forwards: true}}, false))
		equal(true, must(routers.ReadWithReports(ctx))[0].Forwards())
		f.statement(ctx, "heartbeat.sql delete", id)
		f.statement(ctx, "reports.sql lock_orphans", 1)
		f.statement(ctx, "reports.sql delete", id)
	}},
	{"summary: overruns", func(ctx context.Context, f *fixture) { // the subscribers limit the size of this table
		if f.reverted {
			return
		}

		table := activity.NewOverruns(f.work)
		id := f.id()
		check(table.Write(ctx, id, activity.Overrun{Consumer: "billing", Seq: 1, Running: time.Hour}, true))
		_, overruns, err := table.Read(ctx)
		check(err)

		must(table.MessageID(ctx, overruns[0].Seq))
		f.statement(ctx, "overruns.sql delete", id)
	}},
	{"summary: publish errors", func(ctx context.Context, f *fixture) {
		if f.reverted {
			return
		}

		table := activity.NewPublishErrors(f.work)
		e := f.envelope()
		check(table.Record(ctx, []activity.PublishError{{Seq: must(f.out.AppendOwn(ctx, e))[0].Seq, Error: "no broker"}}))
		all := func(fingerprint.Failure, time.Time) bool { return true }
		equal(1, must(table.AddTo(ctx, inbox.Failures{}, page, all)).Groups[0].Uncounted)
		check(table.Purge(ctx, page, true))
		equal(1, must(f.out.Erase(ctx, inbox.Erasure{MessageID: e.Message.UUID})).Messages)
	}},
}
