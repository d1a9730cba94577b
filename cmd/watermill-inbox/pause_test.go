package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestF1_F2_PauseForADuration(t *testing.T) {
	for _, box := range []string{"inbox", "outbox"} {
		t.Run(box, func(t *testing.T) {
			e := migrated(t)
			e.schedule(t, "billing", "a")

			for _, invalid := range []string{"0", "-5m", "30", "soon", "1ns", "99999d", "9999999h"} {
				e.expect(t, box+" pause billing -y --for="+invalid, exitUsage, "--for")
			}

			e.expect(t, box+" pause billing -y --for 30m --reason maintenance", exitOK, "paused for 30m")
			e.expect(t, box+" pause billing -y --for 10m", exitOK, "already paused", "count=0")
			require.Regexp(t, `SINCE +UNTIL +BY +REASON\n`+box+` +billing +20\S+Z +20\S+Z .*maintenance`, e.ok(t, "stats"))

			listed := e.json(t, "stats")["pauses"].([]any)[0].(map[string]any)
			until, err := time.Parse(time.RFC3339, listed["until"].(string))
			require.NoError(t, err)
			require.WithinDuration(t, time.Now().Add(30*time.Minute), until, 5*time.Minute)

			e.expect(t, box+" pause billing -y", exitOK, "count=1")
			require.NotContains(t, e.json(t, "stats")["pauses"].([]any)[0], "until")
		})
	}
}

func TestPauseWithoutAnEndBesideATimedPause(t *testing.T) {
	e := migrated(t)
	e.ok(t, "inbox", "pause", "billing", "-y", "--for", "30m")

	paused := e.ok(t, "inbox", "pause", "mailing", "-y")

	require.Regexp(t, `mailing +20\S+Z +no end`, paused)
	require.Regexp(t, `mailing +20\S+Z +no end`, e.ok(t, "stats"))
}

func TestExtendedPauseKeepsItsReason(t *testing.T) {
	e := migrated(t)
	e.ok(t, "inbox", "pause", "billing", "-y", "--for", "1h", "--reason", "maintenance")

	require.Regexp(t, `(?s)paused for 2h,.*maintenance`, e.ok(t, "inbox", "pause", "billing", "-y", "--for", "2 hours"))
	require.Regexp(t, `(?s)paused for 3h,.*incident`, e.ok(t, "inbox", "pause", "billing", "-y", "--for", "3H", "--reason", "incident"))
}

func TestUnchangedPauseAnnouncesNoEffect(t *testing.T) {
	e := migrated(t)
	e.ok(t, "inbox", "pause", "billing", "-y")

	r := e.run(t, "inbox", "pause", "billing", "-y", "--for", "1h")

	require.Contains(t, r.stdout, "the pause is unchanged")
	require.NotContains(t, r.stderr, "takes effect")
}

// Services read the pauses as the command does. A pause that stats hides, and that resume cannot find, therefore stops
// nothing, even while its row remains.
func TestF1_F2_EndedPauseNeedsNoResume(t *testing.T) {
	e := migrated(t)
	e.schedule(t, "billing", "a")
	e.exec(t, `UPDATE inbox_stored SET due_at = 1`)
	e.expect(t, "inbox pause billing -y --for 30m", exitOK)
	require.Len(t, seqs(e.json(t, "inbox", "list", "--state", "paused")), 1)

	e.exec(t, `UPDATE inbox_schema_pauses SET paused_at = paused_at - 3600000000, ends_at = ends_at - 3600000000`)

	require.NotContains(t, e.json(t, "stats"), "pauses")
	require.Len(t, seqs(e.json(t, "inbox", "list", "--state", "pending")), 1)
	e.expect(t, "inbox resume billing -y", exitFailed, "there is no pause")
	e.expect(t, "inbox pause billing -y --for 10m", exitOK, "count=1")
	e.expect(t, "inbox resume billing -y", exitOK, "count=1")
}
