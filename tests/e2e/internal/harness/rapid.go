package harness

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// RapidDefaults configures rapid for a default run, which has a fixed seed and the same size with and without -short.
// Rapid's flags and RAPID_* variables take precedence. It reports whether the seed and the number of sequences are
// the defaults. Call it after [flag.Parse].
func RapidDefaults(sequences, steps int) (defaultRun bool) {
	if testing.Short() { // rapid then divides by these factors
		sequences = 5 * sequences
		steps = 2 * steps
	}
	setRapidDefault("nofailfile", true)
	setRapidDefault("steps", steps)
	defaultSeed := setRapidDefault("seed", 7)
	return setRapidDefault("checks", sequences) && defaultSeed
}

func setRapidDefault(name string, value any) (applied bool) {
	chosen := os.Getenv("RAPID_"+strings.ToUpper(name)) != ""
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "rapid."+name })

	if chosen {
		return false
	}

	// Unlike flag.Set, this does not mark the flag as chosen, so a later call can replace the default.
	if err := flag.Lookup("rapid." + name).Value.Set(fmt.Sprint(value)); err != nil {
		panic(err)
	}

	return true
}

// WithoutDrawLog drops rapid's log of drawn values, for a test whose failures include a more readable history.
func WithoutDrawLog(t *testing.T) testing.TB { return withoutDrawLog{t} }

type withoutDrawLog struct{ *testing.T }

func (t withoutDrawLog) Logf(format string, args ...any) {
	if !strings.HasPrefix(format, "[rapid] draw") {
		t.T.Logf(format, args...)
	}
}
