package backlog

import (
	"bytes"
	"database/sql"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// expressionDefault matches a default that MariaDB dumps without the parentheses that MySQL requires.
var expressionDefault = regexp.MustCompile(`DEFAULT (timestampdiff\(.*\))`)

// Restore loads a dump into an empty database. It shifts the timestamps so that the dump is a minute old on any date.
// A MySQL connection needs multiStatements=true.
func Restore(t *testing.T, db *sql.DB, d dialect.Dialect, file string) {
	RestoreWithAge(t, db, d, file, time.Minute)
}

// RestoreWithAge is like [Restore], but gives the dump another age.
func RestoreWithAge(t *testing.T, db *sql.DB, d dialect.Dialect, file string, age time.Duration) {
	dump, err := os.ReadFile(file)
	require.NoError(t, err)
	dump = expressionDefault.ReplaceAll(dump, []byte("DEFAULT ($1)"))
	_, err = db.Exec(string(dump))
	require.NoError(t, err)

	newest, unit, epoch := "max(recorded_at)", "1", "0"
	if d.Name == dialect.Postgres.Name {
		newest, unit, epoch = "(extract(epoch FROM max(recorded_at)) * 1000000)::bigint", "interval '1 microsecond'", "'epoch'"
	}
	var filledAt int64
	require.NoError(t, db.QueryRow("SELECT "+newest+" FROM inbox_messages").Scan(&filledAt))
	micros := time.Now().Add(-age).UnixMicro() - filledAt
	shift := fmt.Sprintf("(%d) * %s", micros, unit)
	shiftTimes(t, db, dump, shift, epoch, map[string][]string{
		"inbox_messages":  {"recorded_at"},
		"inbox_stored":    {"due_at", "lease_until", "finished_at"},
		"inbox_failures":  {"first_failed_at", "last_failed_at"},
		"outbox_messages": {"due_at", "finished_at"},

		"inbox_stored_expiries":  {"first_expired_at", "last_expired_at"},
		"inbox_stored_overruns":  {"started_at", "seen_at"},
		"outbox_messages_errors": {"first_failed_at", "last_failed_at"},
		// A heartbeat in the future would make migrate.Up fail.
		"inbox_schema_routers": {"seen_at"},
		// A registration expires after its retention.
		"inbox_schema_consumers": {"seen_at"},
		// An end applies only to the pause with the same paused_at.
		"inbox_schema_pauses":     {"paused_at"},
		"inbox_schema_pause_ends": {"paused_at", "ends_at"},
		// On MySQL, a mark applies only if it is not older than the row's finished_at.
		"inbox_stored_marks":    {"canceled_at", "erased_at"},
		"outbox_messages_marks": {"canceled_at", "erased_at"},
	})
	// The throttle stores microseconds on every database, and 0 for an unset time.
	shiftTimes(t, db, dump, fmt.Sprintf("(%d)", micros), "0", map[string][]string{
		"inbox_stored_throttles": {"started_at", "limited_at"},
		"inbox_stored_rates":     {"started_at", "expires_at"},
	})

	// Schema version 2 has the times of the side tables in columns.
	if bytes.Contains(dump, []byte("lease_token")) {
		shiftTimes(t, db, dump, shift, epoch, map[string][]string{
			"inbox_stored":        {"erased_at", "first_expired_at", "last_expired_at"},
			"outbox_messages":     {"erased_at", "outage_since", "outage_seen_at"},
			"inbox_schema_pauses": {"ends_at"},
		})
	}
}

func shiftTimes(t *testing.T, db *sql.DB, dump []byte, shift, epoch string, tables map[string][]string) {
	for table, columns := range tables {
		if !bytes.Contains(dump, []byte(table)) {
			continue // the release had no such table
		}
		for _, column := range columns {
			// The Unix epoch marks a canceled or erased row whose content was purged.
			_, err := db.Exec(fmt.Sprintf("UPDATE %s SET %s = %[2]s + %s WHERE %[2]s <> %[4]s", table, column, shift, epoch))
			require.NoError(t, err)
		}
	}
}
