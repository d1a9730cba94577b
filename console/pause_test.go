package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestF1_F2_ConsolePausesForADuration(t *testing.T) {
	for _, box := range []string{"inbox", "outbox"} {
		t.Run(box, func(t *testing.T) {
			b := onSQLite(t)
			pause := func(status int, length string) string {
				return b.post(t, box+"/pause", status, "name", "billing", "for", length)
			}

			for invalid, problem := range map[string]string{
				"0": "at least a second", "1ns": "at least a second", "99999d": "36500", "2000000h": "36500",
				"-5m": "invalid", "30": "invalid", "soon": "invalid",
			} {
				require.Contains(t, matches(`role="alert">([^<]+)`, pause(http.StatusBadRequest, invalid))[0], problem, invalid)
			}

			require.Contains(t, pause(http.StatusOK, " 30m "), "“billing” is paused for 30m.")
			require.Contains(t, pause(http.StatusOK, "10m"), "was already paused")
			require.Equal(t, 1, b.log.Count("info", "action=pause", "for=30m", "changed=1"), b.log)
			for _, path := range []string{"", box} {
				require.Regexp(t, `UTC</span> until 20[-\d]+ [:\d]+ UTC`, b.get(t, path, http.StatusOK))
			}

			require.Contains(t, pause(http.StatusOK, ""), "“billing” is paused.")
			require.NotContains(t, b.get(t, "", http.StatusOK), "UTC</span> until")
		})
	}
}

func TestF1_ConsoleOmitsAnEndedPause(t *testing.T) {
	b := onSQLite(t)
	require.Contains(t, b.get(t, "inbox/pause?name=billing", http.StatusOK), `name="for"`)

	b.post(t, "inbox/pause", http.StatusOK, "name", "billing", "for", "1s")

	testutil.Eventually(t, "the end of the pause", func() bool {
		return !strings.Contains(b.get(t, "", http.StatusOK), "s-paused")
	})
}
