package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
)

// result is the outcome of a case, as written by -json.
type result struct {
	Case    string               `json:"case"`
	Lines   []lineResult         `json:"lines,omitempty"`
	Omitted []string             `json:"omitted,omitempty"` // rows whose server CPU time was unavailable
	Samples map[string][]float64 `json:"samples,omitempty"` // one value per round, by figure name
	Error   string               `json:"error,omitempty"`
	Against []comparison         `json:"against,omitempty"`
}

func (r result) rounds() int {
	rounds := 0
	for _, values := range r.Samples {
		rounds = max(rounds, len(values))
	}
	return rounds
}

// lineResult is one row of the table.
type lineResult struct {
	ID       string    `json:"id"`
	What     string    `json:"what"`
	Unit     string    `json:"unit"`
	Ours     float64   `json:"ours"`               // median
	Baseline float64   `json:"baseline,omitempty"` // median
	Value    quartiles `json:"value"`              // of the per-round ratios, or of the figure if there is no baseline
	Target   string    `json:"target,omitempty"`
	Met      *bool     `json:"met,omitempty"`

	target target
}

// quartiles holds the 25th, 50th and 75th percentiles of the rounds.
type quartiles struct {
	Low    float64 `json:"low"`
	Median float64 `json:"median"`
	High   float64 `json:"high"`
}

func (q quartiles) String() string {
	return fmt.Sprintf("**%s** (%s–%s)", digits(q.Median), digits(q.Low), digits(q.High))
}

func judge(b benchmark, samples map[string][]float64, err error) result {
	r := result{Case: b.name, Samples: samples}
	if err != nil {
		r.Error = err.Error()
		return r
	}

	rounds := r.rounds()
	for _, l := range b.lines {
		ours := samples[l.ours]
		base := samples[l.baseline]
		if strings.HasSuffix(l.ours, serverCPU) && min(len(ours), len(base)) < rounds {
			r.Omitted = append(r.Omitted, l.id+": "+l.what)
			continue
		}

		if len(ours) == 0 || (l.baseline != "" && len(base) != len(ours)) {
			r.Error = fmt.Sprintf("nothing was measured for %q over %q", l.ours, l.baseline)
			return r
		}

		lr := lineResult{ID: l.id, What: l.what, Unit: l.unit, Ours: spread(ours).Median, target: l.target}
		values := ours
		if l.baseline != "" {
			lr.Baseline = spread(base).Median
			values = divide(ours, base)
		}

		lr.Value = spread(values)
		if l.target.op != "" {
			met := l.target.met(lr.Value.Median)
			lr.Target = fmt.Sprintf("%s %g", l.target.op, l.target.bound)
			lr.Met = &met
		}

		r.Lines = append(r.Lines, lr)
	}

	return r
}

// divide returns the ratio of each round.
func divide(a, b []float64) []float64 {
	ratios := make([]float64, len(a))
	for i := range a {
		ratios[i] = a[i] / b[i]
	}
	return ratios
}

// appendSamples adds more rounds to samples, which may be nil.
func appendSamples(samples, more map[string][]float64) map[string][]float64 {
	if samples == nil {
		samples = map[string][]float64{}
	}
	for name, values := range more {
		samples[name] = append(samples[name], values...)
	}
	return samples
}

func spread(values []float64) quartiles {
	sorted := slices.Sorted(slices.Values(values))
	return quartiles{quantile(sorted, 0.25), quantile(sorted, 0.5), quantile(sorted, 0.75)}
}

// quantile interpolates between the two nearest of the sorted values.
func quantile(sorted []float64, q float64) float64 {
	at := q * float64(len(sorted)-1)
	low := int(at)
	if low+1 >= len(sorted) {
		return sorted[len(sorted)-1]
	}
	return sorted[low] + (at-float64(low))*(sorted[low+1]-sorted[low])
}

// savedRun is the file that -json writes.
type savedRun struct {
	Facts   facts    `json:"facts"`
	Results []result `json:"results"`
}

func readRun(path string) (savedRun, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return savedRun{}, err
	}

	var saved savedRun
	if err := json.Unmarshal(text, &saved); err != nil {
		return savedRun{}, fmt.Errorf("%s: %w", path, err)
	}

	return saved, nil
}

func readJSON(path string) ([]result, error) {
	saved, err := readRun(path)
	return saved.Results, err
}

func writeJSON(path string, f facts, results []result) error {
	text, err := json.MarshalIndent(savedRun{f, results}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
