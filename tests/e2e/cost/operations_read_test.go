//go:build extended

package cost_test

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// readOperations are the lists, gauges and polls.
var readOperations = []operation{
	{"inbox: gauges", func(ctx context.Context, f *fixture) {
		must(f.in.Backlog(ctx))
		must(f.in.Stored(ctx, subject.consumer))
	}},
	{"inbox: gauges of an idle consumer", func(ctx context.Context, f *fixture) {
		equal(inboxstore.Stored{}, must(f.in.Stored(ctx, idle.consumer)))
	}},
	{"inbox: poll", func(ctx context.Context, f *fixture) {
		f.statement(ctx, "inbox_subscriber.sql list_due_queues", fmt.Sprintf("[%q, %q, %q]", subject.consumer, retryQueue(subject.consumer), idle.consumer))
	}},
	{"inbox: list", func(ctx context.Context, f *fixture) { listInbox(ctx, f, "") }},
	{"inbox: list a consumer", func(ctx context.Context, f *fixture) { listInbox(ctx, f, subject.consumer) }},
	{"inbox: list an idle consumer", func(ctx context.Context, f *fixture) { equal(0, listInbox(ctx, f, idle.consumer)) }},
	{"inbox: list a consumer with many old failures", func(ctx context.Context, f *fixture) {
		old := f.time("i - 80000")
		f.exec(fmt.Sprintf("INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at) "+
			"SELECT 'recovered', padded, '', 1, 'failed', %s, %[1]s FROM numbers WHERE i <= %d", old, loweredLimit+1))
		equal(page, len(must(f.in.Failing(ctx, inboxstore.DeadFilter{Consumer: "recovered", Limit: page}))))
		f.exec("DELETE FROM inbox_failures WHERE consumer = 'recovered'")
	}},
	{"inbox: list the last page", func(ctx context.Context, f *fixture) {
		filter := inboxstore.DeadFilter{After: f.lastSeq("inbox_stored") - page, Limit: page}
		must(f.in.ListDead(ctx, filter))
		must(f.in.ListWaiting(ctx, filter))
	}},
	{"inbox: list any state", func(ctx context.Context, f *fixture) {
		f.statement(ctx, "state.sql list_inbox_page", 0, page)
		f.statement(ctx, "state.sql list_inbox_by_number", "[1, 2]")
		f.statement(ctx, "state.sql list_inbox_in_state", "accepted")
		f.statement(ctx, "state.sql list_inbox_in_state", "leased")
		f.statement(ctx, "state.sql list_inbox_originals")
		f.statement(ctx, "state.sql list_inbox_canceled")
	}},
	{"find blocked messages", func(ctx context.Context, f *fixture) {
		prefix := idPrefix(kind{name: "blocked"}, subject)
		last := inboxstore.Lookup{MessageID: fmt.Sprintf("%s%020d", prefix, f.filled[prefix])}
		for _, found := range append(must(f.in.Find(ctx, last)), must(f.out.Find(ctx, last))...) {
			equal(f.filled[prefix] > 1, found.Blocked)
		}
	}},
	{"outbox: gauges", func(ctx context.Context, f *fixture) { must(f.out.Stats(ctx)) }},
	{"outbox: list failures", func(ctx context.Context, f *fixture) { must(f.out.FailureGroups(ctx, outboxstore.Filter{})) }},
	{"outbox: list", listOutbox("")},
	{"outbox: list pending", listOutbox(outboxstore.Pending)},
	{"outbox: list running", listOutbox(outboxstore.Leased)},
	{"outbox: list published", listOutbox(outboxstore.Forwarded)},
	{"outbox: list dead", listOutbox(outboxstore.Dead)},
	{"console: overview", func(ctx context.Context, f *fixture) {
		for _, name := range []string{"count_inbox_unfinished", "count_inbox_delayed", "count_outbox_unfinished", "count_outbox_delayed"} {
			f.statement(ctx, "console.sql "+name, loweredLimit)
		}
	}},
	{"console: lists", func(ctx context.Context, f *fixture) { listInConsole(ctx, f, owner{}) }},
	{"console: lists of an idle consumer", func(ctx context.Context, f *fixture) { listInConsole(ctx, f, idle) }},
}

// listInbox reads the first page of each list, and returns the number of messages.
func listInbox(ctx context.Context, f *fixture, consumer string) int {
	filter := inboxstore.DeadFilter{Consumer: consumer, Limit: page}
	return len(must(f.in.ListDead(ctx, filter))) + len(must(f.in.ListWaiting(ctx, filter))) +
		len(must(f.in.Failing(ctx, filter))) + len(must(f.in.FailureGroups(ctx, filter)).Groups)
}

// listOutbox reads the first and the last page.
func listOutbox(state outboxstore.State) func(context.Context, *fixture) {
	return func(ctx context.Context, f *fixture) {
		must(f.out.List(ctx, outboxstore.Filter{State: state, Limit: page}))
		must(f.out.List(ctx, outboxstore.Filter{State: state, Limit: page, After: f.lastSeq("outbox_messages") - page}))
	}
}

// listInConsole runs one step of each list. The console itself continues for a fixed time, so its
// statements would depend on the machine's speed.
func listInConsole(ctx context.Context, f *fixture, o owner) {
	first := time.Time{}.UnixMicro()
	last := time.Now().AddDate(1, 0, 0).UnixMicro()
	for _, box := range []struct{ name, consumer, open, done string }{{"inbox", o.consumer, "accepted", "processed"}, {"outbox", "", "pending", "forwarded"}} {
		open := "console.sql list_" + box.name + "_unfinished"
		finished := "console.sql list_" + box.name + "_finished"
		f.statement(ctx, open, box.open, box.consumer, o.topic, "", false, first, 0, page, rowformat.RetrySuffix)
		f.statement(ctx, open, box.open, box.consumer, o.topic, "", true, first, 0, page, rowformat.RetrySuffix)
		f.statement(ctx, open, "leased", box.consumer, o.topic, "", false, first, 0, page, rowformat.RetrySuffix)
		f.statement(ctx, finished, box.done, box.consumer, o.topic, "", 0, last, 0, page)
		f.statement(ctx, finished, "dead", box.consumer, o.topic, "", 0, last, 0, page)
	}

	f.statement(ctx, "console.sql list_inbox_failing", o.consumer, o.topic, "", 0, last, "", "", page)
	f.statement(ctx, "console.sql list_inbox_processed", o.consumer, last, "", "", page)
}
