package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"
)

// sustainedResult is the run of one side.
type sustainedResult struct {
	Side  string `json:"side"`
	Title string `json:"title"`
	Facts facts  `json:"facts"`
	schedule
	Maximum   float64  `json:"maximum,omitempty"`
	Rate      int      `json:"rate"`
	Sent      int      `json:"sent"`
	Unsent    int      `json:"unsent"` // messages that still waited for a sender at the end
	Intervals []period `json:"intervals"`
	Before    period   `json:"before"`
	During    period   `json:"during"`
	End       period   `json:"end"`
	Overall   period   `json:"overall"`
	Error     string   `json:"error,omitempty"`
}

// period holds the measurements of an interval or a phase. A message counts in the period in which it arrives.
type period struct {
	End         time.Duration `json:"end_ns"`
	Messages    int           `json:"messages"`
	P50         float64       `json:"p50_ms"`
	P99         float64       `json:"p99_ms"`
	Backlog     float64       `json:"backlog"`     // mean
	PurgeLag    float64       `json:"purge_lag_s"` // maximum
	LiveRows    float64       `json:"live_rows"`   // mean
	TableBytes  float64       `json:"table_bytes"` // at the end, with indexes
	DatabaseCPU time.Duration `json:"database_cpu_ns"`
	ClientCPU   time.Duration `json:"client_cpu_ns"`
	Heap        float64       `json:"heap_bytes"` // mean
	Autovacuums int           `json:"autovacuums"`
}

// perMessage returns microseconds.
func (p period) perMessage(cpu time.Duration) float64 {
	return float64(cpu.Microseconds()) / float64(max(p.Messages, 1))
}

// summarize computes the phases. The first eighth of the run fills the tables, and the eighth after the snapshot is
// for the recovery, so both count only overall.
func (r *sustainedResult) summarize(latencies []histogram) {
	phase := func(from, to int) (sum period) {
		var merged histogram
		var backlog, rows, heap average
		for i, p := range r.Intervals {
			if p.End-r.interval() < r.eighths(from) || p.End > r.eighths(to) {
				continue
			}

			merged.merge(&latencies[i])
			backlog.add(p.Backlog)
			rows.add(p.LiveRows)
			heap.add(p.Heap)
			sum.Messages += p.Messages
			sum.DatabaseCPU += p.DatabaseCPU
			sum.ClientCPU += p.ClientCPU
			sum.Autovacuums += p.Autovacuums
			sum.End = p.End
			sum.TableBytes = p.TableBytes
			sum.PurgeLag = max(sum.PurgeLag, p.PurgeLag)
		}

		sum.P50 = merged.quantile(0.5)
		sum.P99 = merged.quantile(0.99)
		sum.Backlog = backlog.take()
		sum.LiveRows = rows.take()
		sum.Heap = heap.take()
		return sum
	}

	r.Before = phase(1, snapshotFrom)
	r.During = phase(snapshotFrom, snapshotTo)
	r.End = phase(snapshotTo+1, 8)
	r.Overall = phase(0, 8)
}

type sustainedFile struct {
	Sides []sustainedResult `json:"sustained"`
}

func saveSustained(path string, results []sustainedResult) error {
	text, err := json.MarshalIndent(sustainedFile{results}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// loadSustained reads the sides that match -run from the files of -from. A later run of a side replaces an earlier run.
func loadSustained(o options) (results []sustainedResult, err error) {
	for _, path := range o.from {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}

		var file sustainedFile
		if err := json.Unmarshal(text, &file); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}

		if len(file.Sides) == 0 {
			return nil, fmt.Errorf("%s has no results of -sustained", path)
		}

		for _, r := range file.Sides {
			if i := indexOfSide(results, r.Side); i >= 0 {
				results[i] = r
			} else if o.match.MatchString(r.Side) {
				results = append(results, r)
			}
		}
	}

	if len(results) == 0 {
		return nil, fmt.Errorf("-run %q matches no side in the files", o.match)
	}

	return results, nil
}

func indexOfSide(results []sustainedResult, name string) int {
	return slices.IndexFunc(results, func(r sustainedResult) bool { return r.Side == name })
}
