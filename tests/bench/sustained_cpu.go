package main

import (
	"database/sql"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// serverClock returns the CPU time of a whole database server, except for the sampling connection.
// It returns zero unless the server runs on this Linux host, outside a container.
type serverClock func() time.Duration

func unavailableClock() time.Duration { return 0 }

func postgresClock(t *T, conn *sql.Conn) serverClock {
	var pid uint32
	var name string
	require.NoError(t, conn.QueryRowContext(t.Context(), `SELECT pg_backend_pid(), current_database()`).Scan(&pid, &name))

	if backendCPU(pid, name) == 0 {
		return unavailableClock
	}

	sampler := fmt.Sprint(pid)
	postmaster := readProcess(sampler).parent
	return func() time.Duration {
		for {
			before := readProcess(postmaster)
			total := before.own + before.reaped
			entries, _ := os.ReadDir("/proc")
			for _, entry := range entries {
				if p := readProcess(entry.Name()); p.parent == postmaster && entry.Name() != sampler {
					total += p.own
				}
			}

			// A child that exits during the scan may be missing from the total.
			if readProcess(postmaster).reaped == before.reaped {
				return total
			}
		}
	}
}

func mariaClock(t *T, conn *sql.Conn) serverClock {
	var file, thread string
	const query = `SELECT @@pid_file, tid FROM information_schema.processlist WHERE id = connection_id()`
	require.NoError(t, conn.QueryRowContext(t.Context(), query).Scan(&file, &thread))
	text, err := os.ReadFile(file)
	server := strings.TrimSpace(string(text))

	sampler := server + "/task/" + thread
	if err != nil || readProcess(sampler).parent == "" {
		return unavailableClock
	}

	return func() time.Duration { return readProcess(server).own - readProcess(sampler).own }
}

type processTimes struct {
	parent      string
	own, reaped time.Duration // CPU time of the process, and of its exited children
}

// readProcess returns the zero value if /proc has no such process or thread.
func readProcess(path string) processTimes {
	text, _ := os.ReadFile("/proc/" + path + "/stat")
	return parseProcess(string(text))
}

// parseProcess parses the format of proc_pid_stat(5).
func parseProcess(stat string) processTimes {
	const tick = 10 * time.Millisecond // USER_HZ is 100
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 15 {
		return processTimes{}
	}

	at := func(i int) time.Duration {
		ticks, _ := strconv.Atoi(fields[i])
		return time.Duration(ticks) * tick
	}

	return processTimes{fields[1], at(11) + at(12), at(13) + at(14)}
}
