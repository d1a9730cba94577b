//go:build extended

package cost_test

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

var otherOperations = []operation{
	{"startup checks", func(ctx context.Context, f *fixture) {
		check(f.in.Check(ctx))
		check(f.out.Check(ctx))
	}},
	{"inbox: check for keys with tenants", func(ctx context.Context, f *fixture) {
		hasTenantKeys := storeapi.InboxOf(f.in).HasTenantKeys
		equal(false, must(hasTenantKeys(ctx, neighbor.consumer)))
		equal(false, must(hasTenantKeys(ctx, idle.consumer)))

		key := f.key()
		key.Consumer = "with tenants"
		key.Tenant = "acme"
		f.transaction(ctx, func(ctx context.Context) {
			must(f.in.TryBegin(ctx, key))
		})
		equal(true, must(hasTenantKeys(ctx, key.Consumer)))
	}},
	{"console: messages", func(ctx context.Context, f *fixture) {
		for box, table := range map[string]string{"inbox": "inbox_stored", "outbox": "outbox_messages"} {
			seq := f.lastSeq(table)
			list := fmt.Sprintf("[%d, %d]", seq-1, seq)
			f.statement(ctx, "console.sql read_"+box+"_last_number")
			f.statement(ctx, "console.sql read_"+box+"_message", seq, true)
			f.statement(ctx, "console.sql read_"+box+"_previews", list, 100, 1000, true)
		}

		f.statement(ctx, "console.sql find_next_outbox_topic", idle.topic)
	}},
	{"activity", func(ctx context.Context, f *fixture) {
		f.statement(ctx, "activity.sql add_counts", fmt.Sprintf(`[{"box": "inbox", "name": %q, "processed": 1, "failed": 0, "dead": 0, "age": 0}]`, subject.consumer))
		must(activity.NewCountsTable(f.work).Read(ctx, storage.Inbox, activity.Hour))
		must(activity.NewCountsTable(f.work).Read(ctx, storage.Inbox, activity.Day))
	}},
	{"heartbeat", func(ctx context.Context, f *fixture) { // the routers limit the size of this table
		id := f.id()
		check(activity.NewHeartbeatTable(f.work).Write(ctx, activity.Heartbeat{ID: id, Consumers: []string{subject.consumer}}, true))
		must(activity.NewHeartbeatTable(f.work).Read(ctx))
		f.statement(ctx, "heartbeat.sql lock_expired_heartbeat", id, 0)
		f.statement(ctx, "heartbeat.sql delete_heartbeat", id)
	}},
	{"expired leases", func(ctx context.Context, f *fixture) {
		f.statement(ctx, "inbox_subscriber.sql count_expired_leases", "[-1, -2]")
		f.statement(ctx, "inbox_subscriber.sql back_off_expired_leases", fmt.Sprintf(`[{"seq": %d, "lease_token": "none", "delay": 1, "error": "expired"}]`, f.lastSeq("inbox_stored")))
	}},
	{"group of writes", func(ctx context.Context, f *fixture) {
		seq := f.lastSeq("inbox_stored")
		f.statement(ctx, "inbox_groupcommit.sql limit_group_lock_wait")
		f.statement(ctx, "inbox_groupcommit.sql lock_group_rows", fmt.Sprintf(`[{"consumer": %q, "id": %q, "seq": %d}]`, subject.consumer, f.id(), seq))
		f.statement(ctx, "inbox_failures.sql set_must_run_of_leased", fmt.Sprintf(`[{"seq": %d, "lease_token": "none"}]`, seq))
	}},
	{"recurring message", func(ctx context.Context, f *fixture) {
		name := f.id()
		now := time.Now().UnixMicro()
		f.statement(ctx, "recurring.sql insert_progress", name, now)
		f.statement(ctx, "recurring.sql read_progress", name)
		f.statement(ctx, "recurring.sql advance_progress", name, now+1, now+1)
		f.statement(ctx, "recurring_definitions.sql write_definition", name, name, "@daily", "", "", "", nil, "", false, "")
		f.statement(ctx, "recurring_definitions.sql list_definitions", name)
	}},
	{"rare statements", func(ctx context.Context, f *fixture) {
		id := f.id()
		queue := retryQueue(subject.consumer)
		f.statement(ctx, "inbox_ordering.sql merge_keys", queue, "topic", idle.topic)
		f.statement(ctx, "inbox_record.sql leave_backlog", queue, id, rowformat.BacklogKeyPrefix)
		f.statement(ctx, "inbox_failures.sql lock_leased", 1, "none")
		f.statement(ctx, "attempts.sql trim_attempts", "inbox", fmt.Sprintf(`[{"name": %q, "id": %q}]`, subject.consumer, id), page)
		f.statement(ctx, "inbox_erase.sql delete_tenant_attempts", subject.consumer, id, "")
		f.statement(ctx, "inbox_erase.sql read_payload", 1)
		f.statement(ctx, "inbox_retention.sql strip_stored_rows", "[-1, -2]")
		f.statement(ctx, "inbox_cancel.sql release_unstarted_claim", 1, rowformat.ClaimedSuffix)
		for _, file := range []string{"outbox.sql", "inbox_sqlqueue.sql"} {
			f.statement(ctx, file+" reserve_numbers", page)
			f.statement(ctx, file+" is_sequence_behind")
		}

		f.statement(ctx, "outbox_cancel.sql lock_outbox_state", subject.topic, id)
		f.statement(ctx, "outbox.sql read_last_number")
		f.statement(ctx, "outbox.sql is_table_unmodified")
		f.statement(ctx, "inbox_subscriber.sql use_indexes_to_poll")
		f.statement(ctx, "inboxstore.sql has_own_rows")
	}},
	{"read the catalog", func(ctx context.Context, f *fixture) {
		if f.name == postgres.name { // stands in for the catalog of Citus
			f.exec("CREATE TABLE IF NOT EXISTS pg_dist_partition (logicalrelid regclass)")
		}

		for _, statement := range f.statements {
			if strings.HasPrefix(statement, "indexes.sql ") || strings.HasPrefix(statement, "database.sql ") {
				f.statement(ctx, statement)
			}
		}
	}},
}
