// Command gotest runs one tier of the tests. It reports the time and the flaky tests.
//
//	go run ./tests/internal/gotest [-tier core|core-in-ci|extended|release] [-started UNIXTIME] [-times] -- [GO TEST FLAGS]
//	go run ./tests/internal/gotest -matrix [-only REGEXP] -- [GO TEST FLAGS]
//
// Run it in the repository root. A tier needs the servers in the environment; the matrix starts its own.
// Go's cache serves a tier's unchanged packages. With the flag -count=1, all tests run, in a random order.
// A skipped test fails the run, unless package testutil skipped it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func main() {
	tier := flag.String("tier", "core", "tier to run")
	started := flag.Int64("started", time.Now().Unix(), "Unix time at which the run began, to include server startup in the report")
	times := flag.Bool("times", false, "also report the CPU time of each package, the slow tests and the budget")
	isMatrix := flag.Bool("matrix", false, "run the matrix of server versions and clusters")
	only := flag.String("only", "", "regular expression that selects entries of the matrix")
	flag.Parse()

	var err error
	if *isMatrix {
		err = runMatrix(*only, flag.Args())
	} else {
		err = runTier(*tier, time.Unix(*started, 0), *times, flag.Args())
	}
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "gotest:", err)
		os.Exit(1)
	}
}

func runTier(tier string, started time.Time, times bool, flags []string) error {
	chosen, ok := plans[tier]
	if !ok {
		return fmt.Errorf("-tier is %q; use one of %q", tier, slices.Sorted(maps.Keys(plans)))
	}

	found, err := chosen.list(".")
	if err != nil {
		return fmt.Errorf("list the packages: %w", err)
	}

	if setting := untrackedSetting(); setting != "" {
		fmt.Printf("%s: no cached result is used, because %s is set\n", chosen.name, setting)
	} else if !slices.Contains(flags, noCache) {
		if err := found.enableCache(); err != nil {
			return fmt.Errorf("find the tests that Go can cache: %w", err)
		}
	}

	var limit time.Duration
	if times {
		limit = budget(".", chosen.name)
		if found.meter, err = newMeter("."); err != nil {
			return err
		}
	}

	fmt.Printf("%s: building and testing %d packages\n", chosen.name, len(found.paths))
	v := verdict{
		out: os.Stdout, run: found.goTest, meter: found.meter,
		allowSkips:    os.Getenv(services.ExternalVariable) != "", // tests cannot stop external servers, so some of them skip
		allowDeferred: slices.Contains(chosen.flags, "-short"),
	}

	ok = v.of(slices.Concat(chosen.flags, flags), found.paths)
	fmt.Println(timing(chosen.name, time.Since(started), limit))
	if !ok {
		return errors.New("the tests did not pass")
	}

	return nil
}
