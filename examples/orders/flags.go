package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
)

// The environment variables that hold the server addresses for -real.
const (
	postgresVariable = "WATERMILL_INBOX_POSTGRES_DSN"
	mysqlVariable    = "WATERMILL_INBOX_MYSQL_DSN"
	amqpVariable     = "WATERMILL_INBOX_AMQP_URL"
)

// config holds the parsed flags and the settings derived from them.
type config struct {
	orders, workers, kills int
	seed                   uint64
	directory              string
	keep, verbose          bool
	broker, real, mysql    bool
	metrics                string // listen address of the metrics endpoint; empty disables it

	databaseDSN, amqpURL string
	stderr               io.Writer
	logger               *slog.Logger // nil unless verbose
}

// errHelp is returned by parseFlags after it has printed the help text.
var errHelp = errors.New("help requested")

func parseFlags(args []string, stdout, stderr io.Writer) (config, error) {
	cfg := config{stderr: stderr}
	flags := flag.NewFlagSet("orders", flag.ContinueOnError)
	flags.SetOutput(io.Discard) // run prints the error; the flag package would print it too
	flags.IntVar(&cfg.orders, "orders", 1000, "number of orders to place in each pass")
	flags.Uint64Var(&cfg.seed, "seed", 1, "random seed for injected failures; the same seed affects the same messages")
	flags.IntVar(&cfg.workers, "workers", 8, "number of orders placed concurrently, and of messages that each consumer\n"+
		"handles concurrently (split between its two processes, except with -broker)")
	flags.StringVar(&cfg.directory, "dir", "", "directory in which to create the demo's data directory (default: the\n"+
		"system's temporary directory)")
	flags.BoolVar(&cfg.keep, "keep", false, "keep the data directory and print its path; with -real, also keep the\n"+
		"database schemas and RabbitMQ queues")
	flags.BoolVar(&cfg.broker, "broker", false, "run in one process, with an in-memory broker that delivers duplicates")
	flags.BoolVar(&cfg.real, "real", false, "run on Postgres and RabbitMQ; make demo-real starts both and sets this flag")
	flags.BoolVar(&cfg.mysql, "mysql", false, "use MariaDB or MySQL instead of Postgres; requires -real")
	flags.IntVar(&cfg.kills, "kills", 12, "number of processes to kill in each pass; ignored with -broker")
	flags.StringVar(&cfg.metrics, "metrics", "", "serve Prometheus metrics at this address, such as 127.0.0.1:9464, while the\n"+
		"demo runs; requires -broker, and the build tag prometheus")
	flags.BoolVar(&cfg.verbose, "v", false, "write the logs of the library and of Watermill to stderr")

	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		_, _ = io.WriteString(stdout, helpText)
		flags.SetOutput(stdout)
		flags.PrintDefaults()
		_, _ = io.WriteString(stdout, helpExamples)
		return cfg, errHelp
	}
	if err != nil {
		return cfg, err
	}
	if flags.NArg() > 0 {
		return cfg, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}

	if cfg.verbose {
		cfg.logger = slog.New(slog.NewTextHandler(stderr, nil))
	}

	err = cfg.validateAndReadEnv()
	return cfg, err
}

// validateAndReadEnv reports every invalid flag. With -real, it also sets the server addresses from the
// environment.
func (c *config) validateAndReadEnv() error {
	numericFlags := []struct {
		name  string
		value int
		least int
	}{
		{name: "orders", value: c.orders, least: 1},
		{name: "workers", value: c.workers, least: 1},
		{name: "kills", value: c.kills, least: 0},
	}

	var errs []error
	for _, f := range numericFlags {
		if f.value < f.least {
			errs = append(errs, fmt.Errorf("-%s must be at least %d, got %d", f.name, f.least, f.value))
		}
	}

	if c.broker && c.real {
		errs = append(errs, errors.New(
			"-broker and -real cannot be combined; use -broker for an in-memory broker or -real for RabbitMQ"))
	}
	if c.metrics != "" && !c.broker {
		errs = append(errs, errors.New(
			"-metrics requires -broker, because the other modes run the handlers in child processes"))
	}
	if c.metrics != "" && !hasExporter {
		errs = append(errs, errors.New("-metrics requires the Prometheus exporter; add -tags prometheus after go run"))
	}
	if c.mysql && !c.real {
		errs = append(errs, errors.New("-mysql requires -real, because the other modes use SQLite"))
	}

	if c.real {
		c.databaseDSN = os.Getenv(c.databaseVariable())
		c.amqpURL = os.Getenv(amqpVariable)
		if c.databaseDSN == "" || c.amqpURL == "" {
			errs = append(errs, fmt.Errorf(
				"-real requires a database and RabbitMQ; set %s and %s, or run `make demo-real` to start both",
				c.databaseVariable(), amqpVariable))
		}
	}

	return errors.Join(errs...)
}

func (c *config) databaseVariable() string {
	if c.mysql {
		return mysqlVariable
	}
	return postgresVariable
}
