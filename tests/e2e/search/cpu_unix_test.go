//go:build unix && extended

package search_test

import (
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// cpuSeconds returns the CPU time of this process, which includes SQLite but no database server.
func cpuSeconds(t *testing.T) float64 {
	var usage syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

// The test logs the CPU time of both kinds of search, and checks only their results. The times are
// meaningful only in a full run.
func TestE13_CostOfIgnoringCase(t *testing.T) {
	count := 20
	rounds := 1
	if full() {
		count = 200_000
		rounds = 5
	}

	for _, engine := range []string{"sqlite", "postgres"} {
		for _, payload := range []struct{ name, note string }{
			{"ASCII", strings.Repeat("Leave it with Mr Smith. ", 40)},
			{"Cyrillic", strings.Repeat("Оставьте у Ивана. ", 30)},
		} {
			t.Run(engine+"/"+payload.name, func(t *testing.T) {
				b := &box{pool.Borrow(t, engine), t, "inbox", "inbox_stored"}
				b.fill(fill{count: count, payload: object(t, "note", payload.note)})
				b.setPayload(1, needle)

				o := newOperator(b)
				var seconds [2][]float64
				for range rounds {
					for kind, option := range []string{"", "1"} {
						before := cpuSeconds(t)
						r := o.list("dead", url.Values{"payload": {needle}, "ignore-case": {option}})
						seconds[kind] = append(seconds[kind], cpuSeconds(t)-before)
						require.Equal(t, []int{1}, r.found)
						require.Equal(t, count, r.searched)
					}
				}

				exact := slices.Sorted(slices.Values(seconds[0]))
				ignoring := slices.Sorted(slices.Values(seconds[1]))
				t.Logf("CPU seconds: exact %.2f, case-insensitive %.2f, ratio of the medians %.2f", exact, ignoring, ignoring[rounds/2]/exact[rounds/2])
			})
		}
	}
}
