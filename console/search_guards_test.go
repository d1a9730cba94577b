package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// requireRejected checks that a list and an action both reject a filter, and that no message changes.
func (b *bench) requireRejected(t *testing.T, filter, reason string) {
	t.Helper()
	before := b.dead(t)
	require.Contains(t, b.get(t, "inbox?"+filter, http.StatusBadRequest), reason)
	require.Contains(t, b.ask(t, b.form(t, "change", "box=inbox&action=replay&all=1&"+filter), http.StatusBadRequest), reason)
	require.Equal(t, before, b.dead(t))
}

func TestE13_InvalidSearchChangesNothing(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "526", "no rate")
	b.requireRejected(t, "metadata=526", "KEY=VALUE")
	b.requireRejected(t, "payload=&payload=527", "at most once")
	b.requireRejected(t, "payload="+strings.Repeat("x", 1025), "at most 1024")
}

func TestE13_ReplaySkipsAMatchThatDiedAfterTheConfirmation(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "526-before", "no rate")
	_, err := b.db.Exec("UPDATE inbox_stored SET finished_at = finished_at - ?", (2 * time.Hour).Microseconds())
	require.NoError(t, err)
	b.die(t, "billing", "526-after", "no rate")
	confirmed := fmt.Sprint(time.Now().Add(-time.Hour).UnixMicro())
	b.post(t, "change", http.StatusOK, "box", "inbox", "action", "replay", "all", "1", "payload", "526", "at", confirmed)
	require.Equal(t, []string{"526-after"}, b.dead(t))
}
