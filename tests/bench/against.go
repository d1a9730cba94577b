package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// rival is the benchmark program of another commit.
type rival struct {
	path  string
	cases []string
}

func findRivals(ctx context.Context, o options) ([]rival, error) {
	var rivals []rival
	for _, path := range o.against {
		names, err := exec.CommandContext(ctx, path, "-list", "-full="+strconv.FormatBool(o.full)).Output()
		if err != nil {
			return nil, fmt.Errorf("-against %s: %w", path, err)
		}
		rivals = append(rivals, rival{path, strings.Split(string(names), "\n")})
	}

	return rivals, nil
}

// comparison is one row of this program's table, divided by the same row of a rival's within rounds.
type comparison struct {
	Program  string     `json:"program"`
	ID       string     `json:"id"`
	What     string     `json:"what"`
	New      float64    `json:"new"` // the row's median ratio, or its figure if it has no baseline
	Old      float64    `json:"old"`
	Ratio    *quartiles `json:"ratio,omitempty"`
	Ours     quartiles  `json:"ours"`
	Baseline *quartiles `json:"baseline,omitempty"`
}

// measureAgainst lets this program and the rivals that have the case take turns. Every turn is a new process, also for
// this program, so that all of them start in the same state.
func measureAgainst(ctx context.Context, b benchmark, s settings, rivals []rival) result {
	self, err := os.Executable()
	if err != nil {
		return judge(b, nil, err)
	}

	programs := []string{self}
	for _, r := range rivals {
		if slices.Contains(r.cases, b.name) {
			programs = append(programs, r.path)
		}
	}

	if len(programs) == 1 {
		return measureCase(ctx, b, s)
	}

	samples := make([]map[string][]float64, len(programs))
	for done := 0; done < s.rounds; done += s.turn {
		for _, i := range s.order.Perm(len(programs)) {
			found, err := takeTurn(ctx, programs[i], b.name, min(s.turn, s.rounds-done), s)
			if err != nil {
				return judge(b, nil, fmt.Errorf("%s: %w", programs[i], err))
			}
			samples[i] = appendSamples(samples[i], found)
		}
	}

	r := judge(b, samples[0], nil)
	for i := 1; i < len(programs); i++ {
		r.Against = append(r.Against, compareSamples(b, filepath.Base(programs[i]), samples[0], samples[i])...)
	}

	return r
}

// takeTurn runs one case in a program, on the servers of this run. It uses only flags that older commits have.
func takeTurn(ctx context.Context, program, name string, rounds int, s settings) (map[string][]float64, error) {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	file := filepath.Join(dir, "turn.json")
	cmd := exec.CommandContext(ctx, program, "-run", "^"+regexp.QuoteMeta(name)+"$", "-json", file,
		fmt.Sprint("-rounds=", rounds), fmt.Sprint("-scale=", s.scale), fmt.Sprint("-seed=", s.order.Uint64()),
		fmt.Sprint("-short=", s.short), fmt.Sprint("-full=", s.full))
	cmd.Env = append(os.Environ(),
		services.PostgresVariable+"="+s.postgres, services.AMQPVariable+"="+s.rabbitmq, services.MySQLVariable+"="+s.mariadb)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets it drop its databases
	cmd.WaitDelay = 30 * time.Second
	var log bytes.Buffer
	cmd.Stderr = &log

	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, &log)
	}

	results, err := readJSON(file)
	if err != nil {
		return nil, err
	}
	if len(results) != 1 {
		return nil, errors.New("the program did not report exactly one case")
	}

	return results[0].Samples, nil
}

// compareSamples matches rows by the names of their figures, because the text of a row can differ between commits.
func compareSamples(b benchmark, program string, now, old map[string][]float64) []comparison {
	var all []comparison
	for _, l := range b.lines {
		missing := func(name string) bool { return len(old[name]) == 0 || len(old[name]) != len(now[name]) }
		if missing(l.ours) || (l.baseline != "" && (missing(l.baseline) || len(now[l.baseline]) != len(now[l.ours]))) {
			continue
		}

		c := comparison{Program: program, ID: l.id, What: l.what + " (" + l.unit + ")", Ours: spread(divide(now[l.ours], old[l.ours]))}
		newValues := now[l.ours]
		oldValues := old[l.ours]
		if l.baseline != "" {
			newValues = divide(newValues, now[l.baseline])
			oldValues = divide(oldValues, old[l.baseline])
			c.Ratio = new(spread(divide(newValues, oldValues)))
			c.Baseline = new(spread(divide(now[l.baseline], old[l.baseline])))
		}

		c.New = spread(newValues).Median
		c.Old = spread(oldValues).Median
		all = append(all, c)
	}

	return all
}

// writeComparisons prints one table per rival.
func writeComparisons(out io.Writer, results []result) {
	var programs []string
	rows := map[string][]comparison{}
	for _, r := range results {
		for _, c := range r.Against {
			if rows[c.Program] == nil {
				programs = append(programs, c.Program)
			}
			rows[c.Program] = append(rows[c.Program], c)
		}
	}

	cell := func(q *quartiles) string {
		if q == nil {
			return "–"
		}
		return q.String()
	}

	for _, program := range programs {
		_, _ = fmt.Fprintf(out, "\n## Against %s\n\n| case | new | old | ratio, new / old | library, new / old | baseline, new / old |\n|---|---|---|---|---|---|\n", program)
		for _, c := range rows[program] {
			_, _ = fmt.Fprintf(out, "| %s: %s | %s | %s | %s | %s | %s |\n", c.ID, c.What, number(c.New), number(c.Old), cell(c.Ratio), c.Ours, cell(c.Baseline))
		}
	}
}
