package main

import (
	"fmt"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestF7_CommandsRejectAnotherSchemaVersion(t *testing.T) {
	lines := []string{
		"stats", "failures", "find a", "console", "erase --id a -y", "inbox purge --processed 30d -y", "outbox purge --forwarded 30d -y",
		"inbox forget billing -y",
	}
	for _, box := range []string{"inbox", "outbox"} {
		for _, command := range []string{
			"list", "show 1", "show 1 --raw", "pause billing -y", "resume billing -y", "cancel 1 -y",
			"reschedule 1 --in 1h -y", "retry 1 -y", "discard 1 -y", "edit 1 --metadata k=v -y",
		} {
			lines = append(lines, box+" "+command)
		}
	}
	lines = append(lines, "inbox replay 1 -y", "inbox give-up 1 -y", "outbox requeue 1 -y", "outbox republish 1 -y")

	for _, version := range []int{dialect.SchemaVersion - 1, dialect.SchemaVersion + 1} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			e := migrated(t)
			e.exec(t, fmt.Sprintf("UPDATE inbox_schema SET version = %d", version))

			for _, line := range lines {
				e.expect(t, line, exitFailed, fmt.Sprintf("at version %d", version))
			}
		})
	}
}

func TestF7_StatsFailsWithoutATable(t *testing.T) {
	for _, table := range []string{"inbox_schema_pauses", "inbox_schema_routers", "inbox_schema_activity", "inbox_stored_overruns"} {
		t.Run(table, func(t *testing.T) {
			e := migrated(t)
			e.exec(t, "DROP TABLE "+table)

			e.expect(t, "stats", exitFailed, table, "watermill-inbox check")
		})
	}
}
