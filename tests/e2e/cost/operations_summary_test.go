//go:build extended

package cost_test

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// summaryChecks also run beside a backlog.
var summaryChecks = []operation{
	{"summary: check the outbox", func(ctx context.Context, f *fixture) {
		const limit = 20
		f.statement(ctx, "summary.sql list_overdue_topics", limit)
		f.statement(ctx, "summary.sql read_last_published", limit)
	}},
}

var summaryOperations = []operation{
	{"summary: overruns", func(ctx context.Context, f *fixture) { // the subscribers limit the size of this table
		table := activity.NewOverruns(f.work)
		id := f.id()
		check(table.Write(ctx, id, activity.Overrun{Consumer: "billing", Seq: 1, Running: time.Hour}, true))
		_, overruns, err := table.Read(ctx)
		check(err)

		must(table.MessageID(ctx, overruns[0].Seq))
		f.statement(ctx, "overruns.sql delete_overrun", id)
	}},
	{"summary: publish errors", func(ctx context.Context, f *fixture) {
		table := activity.NewPublishErrors(f.work)
		e := f.envelope()
		must(f.out.AppendOwn(ctx, e))
		f.exec("UPDATE outbox_messages SET outage_error = 'no broker', outage_since = due_at, outage_seen_at = due_at WHERE message_id = " + quote(e.Message.UUID))

		all := func(fingerprint.Failure, time.Time) bool { return true }
		equal(true, must(table.AddTo(ctx, inbox.Failures{}, page, all)).Groups[0].Uncounted > 0)
		equal(1, must(f.out.Erase(ctx, inbox.Erasure{MessageID: e.Message.UUID})).Messages)
	}},
}
