package console_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// onlyPause returns the one pause of the inbox or the outbox.
func (b *bench) onlyPause(t *testing.T, box string) inbox.Pause {
	t.Helper()
	read := b.inbox.Pauses
	if box == "outbox" {
		read = b.outbox.Pauses
	}

	list, err := read(t.Context())
	require.NoError(t, err)
	require.Len(t, list, 1)
	return list[0]
}

func TestFormChangesAnExistingPause(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		for _, box := range []string{"inbox", "outbox"} {
			change := func(typed ...string) string {
				form := fields(b.get(t, box+"/pause?name=billing", http.StatusOK))
				return b.post(t, box+"/pause", http.StatusOK, append(form, typed...)...)
			}
			b.post(t, box+"/pause", http.StatusOK, "name", "billing", "reason", "outage", "for", "1h")
			first := b.onlyPause(t, box)

			t.Run(box+" shows the end and the reason", func(t *testing.T) {
				page := b.get(t, box+"/pause?name=billing", http.StatusOK)

				require.Contains(t, page, "until "+first.Until.Format(time.DateTime))
				require.Contains(t, page, `name="reason" value="outage"`)
			})

			t.Run(box+" reports an unchanged form", func(t *testing.T) {
				require.Contains(t, change("reason", "outage", "for", ""), "nothing was changed")
				require.Equal(t, first, b.onlyPause(t, box))
				require.True(t, b.log.Has("info", "action=pause", "box="+box, "changed=0"), b.log)
			})

			t.Run(box+" keeps the end without a duration", func(t *testing.T) {
				change("reason", "longer outage", "for", "")

				want := first
				want.Reason = "longer outage"
				require.Equal(t, want, b.onlyPause(t, box))
			})

			t.Run(box+" shortens and extends without an interruption", func(t *testing.T) {
				for text, length := range map[string]time.Duration{"30 min": 30 * time.Minute, "2 hours": 2 * time.Hour} {
					change("reason", "outage", "for", text)

					p := b.onlyPause(t, box)
					require.WithinDuration(t, time.Now().Add(length), p.Until, 10*time.Minute)
					require.Equal(t, first.Since, p.Since)
				}
			})

			t.Run(box+" removes and adds an end", func(t *testing.T) {
				require.Contains(t, change("endless", "1"), "is paused until it is resumed.")
				require.Zero(t, b.onlyPause(t, box).Until)

				change("for", "1h")
				require.NotZero(t, b.onlyPause(t, box).Until)
			})
		}
	})
}

func TestOutdatedPauseFormChangesNothing(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.post(t, "inbox/pause", http.StatusOK, "name", "billing", "for", "1h")
		outdated := append(fields(b.get(t, "inbox/pause?name=billing", http.StatusOK)), "for", "5m")

		t.Run("after another user's change", func(t *testing.T) {
			_, err := b.inbox.Pause(t.Context(), inbox.Pause{Name: "billing", Reason: "data loss"})
			require.NoError(t, err)

			page := b.post(t, "inbox/pause", http.StatusConflict, outdated...)

			require.Contains(t, page, "data loss")
			require.Contains(t, page, `name="for" value="5m"`)
			require.Zero(t, b.onlyPause(t, "inbox").Until)
		})

		t.Run("after a resume", func(t *testing.T) {
			b.post(t, "inbox/resume", http.StatusOK, "name", "billing")

			b.post(t, "inbox/pause", http.StatusConflict, outdated...)

			list, err := b.inbox.Pauses(t.Context())
			require.NoError(t, err)
			require.Empty(t, list)
		})
	})
}

func TestNewPauseWithoutAReasonKeepsTheExistingOne(t *testing.T) {
	b := onSQLite(t)
	b.post(t, "inbox/pause", http.StatusOK, "name", "billing", "reason", "outage", "for", "1h")

	page := b.post(t, "inbox/pause", http.StatusOK, "name", "billing", "for", "2h")

	require.Contains(t, page, "This extends the existing pause")
	require.Equal(t, "outage", b.onlyPause(t, "inbox").Reason)
}

func TestPauseTakesTypedDurations(t *testing.T) {
	b := onSQLite(t)
	for typed, shown := range map[string]string{"2 hours": "2h", "5 min": "5m", "2H": "2h", "1h 30m": "1h30m"} {
		require.Contains(t, b.post(t, "inbox/pause", http.StatusOK, "name", typed, "for", typed), "is paused for "+shown+".")
	}
}

func TestFormsKeepTheirInputAfterAnError(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "dead", "no rate")
	b.stage(t, "orders", "staged")
	requireKept := func(t *testing.T, page string, pairs ...string) {
		t.Helper()
		for i := 0; i < len(pairs); i += 2 {
			require.Regexp(t, `name="`+pairs[i]+`"( value="|[^>]*>\n)\Q`+pairs[i+1]+`\E["<]`, page)
		}
	}

	t.Run("invalid input", func(t *testing.T) {
		for path, typed := range map[string][]string{
			"inbox/pause":         {"name", "billing", "reason", "outage", "for", "soon"},
			"outbox/pause":        {"name", "*.eu", "reason", "outage", "for", "1h"},
			"outbox/1/reschedule": {"due", "soon"},
			"inbox/1/edit":        {"payload", "[1]", "metadata", "["},
		} {
			requireKept(t, b.post(t, path, http.StatusBadRequest, typed...), typed...)
		}

		requireKept(t, b.get(t, "failures?consumer=billing&from=soon", http.StatusBadRequest), "consumer", "billing", "from", "soon")
	})

	t.Run("database error", func(t *testing.T) {
		for _, table := range []string{"inbox_schema_pauses", "inbox_stored", "outbox_messages"} {
			_, err := b.db.Exec("ALTER TABLE " + table + " RENAME TO former_" + table)
			require.NoError(t, err)
		}

		for path, typed := range map[string][]string{
			"inbox/pause":         {"name", "billing", "reason", "outage", "for", "1h"},
			"outbox/1/reschedule": {"due", "in 2h"},
			"inbox/1/edit":        {"payload", "[1]", "metadata", "{}"},
		} {
			requireKept(t, b.post(t, path, http.StatusServiceUnavailable, typed...), typed...)
		}
	})
}

func TestDueTimeReadsAsItWasTyped(t *testing.T) {
	b := onSQLite(t)
	b.stage(t, "orders", "staged")

	for typed, shown := range map[string]string{"in 3d": "in 3 d", "in 24h": "in 1 d", "in 2 hours": "in 2 h"} {
		b.post(t, "outbox/1/reschedule", http.StatusOK, "due", typed)

		require.Contains(t, b.get(t, "outbox/1", http.StatusOK), ">"+shown+"</time>")
	}
}
