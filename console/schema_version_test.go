package console_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

const raiseVersion = "UPDATE inbox_schema SET version = version + 1"

func TestF7_ActionsChangeNothingAtAnotherSchemaVersion(t *testing.T) {
	replayAll := []string{"box", "inbox", "action", "replay", "all", "1"}
	forms := map[string][]string{
		"change":              replayAll,
		"erase":               {"id", "m"},
		"erase/dry-run":       {"id", "m"},
		"inbox/1/edit":        {"payload", "{}"},
		"outbox/1/reschedule": nil,
		"inbox/pause":         {"name", "billing"},
		"outbox/resume":       {"name", "orders"},
	}

	onEach(t, func(t *testing.T, b *bench) {
		b.die(t, "billing", "m", "no rate")
		b.exec(t, raiseVersion)

		for path, form := range forms {
			require.Contains(t, b.post(t, path, http.StatusServiceUnavailable, form...), "the tables are at version", path)
		}
		require.Equal(t, []string{"m"}, b.dead(t))

		b.exec(t, "UPDATE inbox_schema SET version = version - 1")
		b.post(t, "change", http.StatusOK, replayAll...)
		require.Empty(t, b.dead(t))
	})
}

func TestF7_ActionChecksOnlyTheDatabaseOfItsBox(t *testing.T) {
	b := onSQLite(t)
	newer := onSQLite(t)
	newer.exec(t, raiseVersion)
	b.cfg.Outbox = newer.outbox
	b.serve(t)
	b.die(t, "billing", "m", "no rate")

	b.post(t, "erase", http.StatusServiceUnavailable, "id", "m")
	b.post(t, "change", http.StatusOK, "box", "inbox", "action", "replay", "all", "1")

	require.Empty(t, b.dead(t))
}
