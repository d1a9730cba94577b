package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestE11_StatsPrintsTheSummary(t *testing.T) {
	e := migrated(t)
	writeHeartbeat(t, e)
	e.expect(t, "stats", exitOK, "Nothing needs attention", "broker's backlog is not counted")
	require.Equal(t, []any{}, e.json(t, "stats")["summary"])

	e.use(t, func(db *database.DB) {
		// A retry that blocks a watermill-sql topic has a failure record, but no stored message.
		_, err := inboxtest.Protocol(db.Inbox).Fail(t.Context(), delivery.Failure{Consumer: "mailing", MessageID: "m", Topic: "orders", Error: "no server"})
		require.NoError(t, err)
	})
	e.exec(t, `UPDATE inbox_schema_routers SET seen_at = seen_at - 5400000000`)
	e.expect(t, "stats", exitOK, "No live process seen for 2 consumers; last heartbeat 1 h ago: mailing, billing\n1 retrying message: mailing\n")
	require.Equal(t, []any{map[string]any{
		"kind": "no_live_process", "text": "No live process seen for 1 consumer; last heartbeat 1 h ago", "consumers": []any{"billing"},
	}}, e.json(t, "stats", "--consumer", "billing")["summary"])
}

func TestE11_StatsReportsMissingInformation(t *testing.T) {
	for name, c := range map[string]struct{ sql, command, want string }{
		"no router":        {`DELETE FROM inbox_schema_routers`, "stats", "no router has written a heartbeat"},
		"unknown consumer": {`SELECT 1`, "stats --consumer biling", "Process unknown for 1 consumer: biling"},
		"hidden failure": {`WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 10001)
			INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, first_failed_at, last_failed_at)
			SELECT iif(i = 0, 'billing', 'mailing'), i, 'orders', 1, 'no server', i, i FROM n`, "stats --consumer billing", "too many failed messages"},
	} {
		t.Run(name, func(t *testing.T) {
			e := migrated(t)
			writeHeartbeat(t, e)
			e.exec(t, c.sql)
			e.expect(t, c.command, exitOK, c.want)
		})
	}
}

func writeHeartbeat(t *testing.T, e environment) {
	e.use(t, func(db *database.DB) {
		require.NoError(t, activity.NewHeartbeatTable(db.UnitOfWork).Write(t.Context(), activity.Heartbeat{ID: "a", Consumers: []string{"billing", "mailing"}}, false))
	})
}
