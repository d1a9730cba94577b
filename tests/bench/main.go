// Command bench compares the library's performance with that of common alternatives: Watermill alone, a
// naive inbox, Watermill's Deduplicator and forwarder, River, and hand-written loops on the bare drivers. It uses a real
// Postgres, MariaDB and RabbitMQ, which it starts unless the environment names them (see internal/testutil/services).
//
//	go run ./tests/bench [-run REGEXP] [-rounds 7] [-scale 1] [-json FILE] [-chart FILE.svg]
//	go run ./tests/bench -against PROGRAM [-turn 2] [-run REGEXP] [-rounds 7] [-scale 1] [-json FILE]
//	go run ./tests/bench -table FILE.md [-from FILE.json] [-chart FILE.svg]
//	go run ./tests/bench -sustained 8m [-run REGEXP] [-rate N] [-json FILE] [-chart FILE.svg]
//	go run ./tests/bench -report -from FILE.json [-run REGEXP] [-chart FILE.svg]
//
// The sides of a case take turns within each round, in random order, and ratios are taken within rounds, so that
// background load affects all sides. Every side checks its rows and messages at the end, so that a wrong result
// cannot look fast. The exit code is 1 if a case fails. A missed target is only reported.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func main() {
	runChild() // does not return in a child process
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := 0
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		code = 1
	}

	stop()
	os.Exit(code)
}

// options are the flags.
type options struct {
	match       *regexp.Regexp
	rounds      int
	scale       float64
	short, full bool
	seed        uint64
	json, chart string
	table       string
	list        bool
	from        []string
	against     []string
	turn        int
	sustained   time.Duration
	rate        int
	report      bool
}

func parse(arguments []string, errors io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(errors)
	match := flags.String("run", "", "measure only cases whose name matches this regular expression")
	flags.IntVar(&o.rounds, "rounds", 7, "rounds that count; one more goes before to warm up")
	flags.Float64Var(&o.scale, "scale", 1, "factor on the number of messages in each measurement")
	flags.BoolVar(&o.short, "short", false, "one tiny round of everything, to see that it works; its figures mean nothing")
	flags.BoolVar(&o.full, "full", false, "add the tables of 10,000,000 rows (G1): minutes, and about 10 GB of disk")
	flags.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano()), "seed of the order in which sides take turns")
	flags.StringVar(&o.json, "json", "", "write every measurement to this file")
	flags.StringVar(&o.chart, "chart", "", "draw the chart to this file (.svg or .png)")
	flags.StringVar(&o.table, "table", "", "measure nothing; update the table in this file (-from) or draw its chart (-chart)")

	flags.Func("from", "read the results for -table or -report from this `file` of -json; repeat it to combine runs", func(path string) error {
		o.from = append(o.from, path)
		return nil
	})

	flags.Func("against", "take turns with this benchmark `program` of another commit, and compare; can be repeated", func(path string) error {
		o.against = append(o.against, path)
		return nil
	})

	flags.IntVar(&o.turn, "turn", 2, "rounds per turn with -against; each turn has its own warm-up round")
	flags.DurationVar(&o.sustained, "sustained", 0, "run the sustained scenario instead of the cases, for this `duration` per side; -run selects sides")
	flags.IntVar(&o.rate, "rate", 0, "messages per second with -sustained (default half of the measured maximum)")
	flags.BoolVar(&o.report, "report", false, "measure nothing; print the report of saved sustained runs (-from) and draw their chart (-chart)")
	flags.BoolVar(&o.list, "list", false, "print the names of the cases and measure nothing")

	if err := flags.Parse(arguments); err != nil {
		return o, err
	}

	var err error
	if o.match, err = regexp.Compile(*match); err != nil {
		return o, fmt.Errorf("-run: %w", err)
	}

	if o.rounds < 1 || o.scale <= 0 {
		return o, fmt.Errorf("-rounds is %d and -scale %g; use at least 1 round and a positive scale", o.rounds, o.scale)
	}
	if o.turn < 1 {
		return o, fmt.Errorf("-turn is %d; use at least 1 round", o.turn)
	}
	if len(o.from) > 0 && o.table == "" && !o.report {
		return o, fmt.Errorf("-from %s needs -table, the file to update, or -report", o.from[0])
	}

	return o, validateSustained(o)
}

func run(ctx context.Context, arguments []string, out, log io.Writer) error {
	o, err := parse(arguments, log)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	if o.table != "" {
		return publishResults(o)
	}

	if o.report {
		results, err := loadSustained(o)
		if err != nil {
			return err
		}
		return presentSustained(out, o.chart, results)
	}

	if o.sustained > 0 {
		return runSustained(ctx, o, out, log)
	}

	var chosen []benchmark
	for _, b := range cases(o.full) {
		if o.match.MatchString(b.name) {
			chosen = append(chosen, b)
		}
	}

	if o.list {
		for _, b := range chosen {
			_, _ = fmt.Fprintln(out, b.name)
		}
		return nil
	}

	if len(chosen) == 0 {
		return fmt.Errorf("-run %q matches no case; -list prints their names", o.match)
	}

	return withServers(ctx, log, func(s servers) error { return measureAll(ctx, o, s, chosen, out, log) })
}

// withServers starts the servers that the environment does not name, and stops them after fn.
func withServers(ctx context.Context, log io.Writer, fn func(servers) error) (err error) {
	running, err := services.Start(ctx, services.Options{Only: []string{"postgres", "rabbitmq", "mariadb"}, Install: true, Log: log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, running.Stop()) }()
	return fn(servers{running.Server("postgres").URL, running.Server("rabbitmq").URL, running.Server("mariadb").URL})
}

func measureAll(ctx context.Context, o options, s servers, chosen []benchmark, out, log io.Writer) error {
	facts, err := gatherFacts(ctx, s, o)
	if err != nil {
		return err
	}

	rivals, err := findRivals(ctx, o)
	if err != nil {
		return err
	}

	order := rand.New(rand.NewPCG(o.seed, 0))
	results := []result{}
	failed := 0
	for _, b := range chosen {
		if ctx.Err() != nil {
			return ctx.Err()
		}

		began := time.Now()
		r := measureAgainst(ctx, b, settings{options: o, servers: s, order: order}, rivals)
		if r.Error != "" {
			failed++
		}

		_, _ = fmt.Fprintf(log, "bench: %s took %.0fs %s\n", b.name, time.Since(began).Seconds(), r.Error)
		results = append(results, r)
	}

	writeReport(out, facts, results, o)
	writeComparisons(out, results)

	if o.json != "" {
		err = errors.Join(err, writeJSON(o.json, facts, results))
	}
	if o.chart != "" {
		err = errors.Join(err, drawChart(o.chart, results))
	}
	if failed > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d cases failed", failed, len(chosen)))
	}

	return err
}

// cases returns all cases in table order.
func cases(full bool) []benchmark {
	var all []benchmark
	for _, family := range [][]benchmark{
		handlingCases(), consumingCases(), eventCases(), batchCases(), forwardingCases(), publisherCases(), latencyCases(), growthCases(full), memoryCases(),
		mariaDBCases(), durableCases(), wakeUpCases(), idleCases(), producerCases(), keyCases(), distantCases(), backlogCases(), acceptCases(),
		leasedCases(), kafkaCases(), steadyCases(), throttleCases(),
	} {
		all = append(all, family...)
	}

	return all
}
