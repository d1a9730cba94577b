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
var errHelp = errors.New("help was asked for")

func parseFlags(args []string, stdout, stderr io.Writer) (config, error) {
	cfg := config{stderr: stderr}
	flags := flag.NewFlagSet("orders", flag.ContinueOnError)
	flags.SetOutput(io.Discard) // run prints the error; the flag package would print it too
	flags.IntVar(&cfg.orders, "orders", 1000, "how many orders are placed in each pass")
	flags.Uint64Var(&cfg.seed, "seed", 1, "decides what goes wrong: the same seed hits the same messages")
	flags.IntVar(&cfg.workers, "workers", 8, "how many messages each consumer handles at the same time, and how many\n"+
		"orders are placed at the same time, spread over two processes")
	flags.StringVar(&cfg.directory, "dir", "", "where the directory with the database files is made (default: the system's\n"+
		"temporary directory)")
	flags.BoolVar(&cfg.keep, "keep", false, "keep that directory, and with -real the Postgres schemas and the RabbitMQ\n"+
		"queues as well, and say where they are")
	flags.BoolVar(&cfg.broker, "broker", false, "run in this process alone, with a broker that misbehaves instead of kills")
	flags.BoolVar(&cfg.real, "real", false, "run on Postgres and RabbitMQ; make demo-real starts the servers and does this")
	flags.BoolVar(&cfg.mysql, "mysql", false, "with -real: run on MariaDB or MySQL in place of Postgres")
	flags.IntVar(&cfg.kills, "kills", 12, "how many processes are killed in each pass; not with -broker")
	flags.StringVar(&cfg.metrics, "metrics", "", "with -broker: serve the library's metrics to Prometheus at this address, such\n"+
		"as 127.0.0.1:9464, while it runs")
	flags.BoolVar(&cfg.verbose, "v", false, "log to stderr what the library and Watermill log; it is a lot")

	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		_, _ = io.WriteString(stdout, helpText)
		flags.SetOutput(stdout)
		flags.PrintDefaults()
		_, _ = io.WriteString(stdout, helpExamples)
		return cfg, errHelp
	case err != nil:
		return cfg, err
	case flags.NArg() > 0:
		return cfg, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if cfg.verbose {
		cfg.logger = slog.New(slog.NewTextHandler(stderr, nil))
	}
	return cfg, cfg.validate()
}

func (c *config) validate() error {
	var errs []error
	for _, f := range []struct {
		name  string
		value int
		least int
	}{{"orders", c.orders, 1}, {"workers", c.workers, 1}, {"kills", c.kills, 0}} {
		if f.value < f.least {
			errs = append(errs, fmt.Errorf("-%s is %d, it must be at least %d", f.name, f.value, f.least))
		}
	}
	if c.broker && c.real {
		errs = append(errs, errors.New("-broker and -real exclude one another: the one is a broker in this process, the other is RabbitMQ"))
	}
	if c.metrics != "" && !c.broker {
		errs = append(errs, errors.New("-metrics needs -broker: without it the work is done in other processes"))
	}
	if c.mysql && !c.real {
		errs = append(errs, errors.New("-mysql needs -real: without it the database is a SQLite file"))
	}
	if c.real {
		c.databaseDSN, c.amqpURL = os.Getenv(c.databaseVariable()), os.Getenv(amqpVariable)
		if c.databaseDSN == "" || c.amqpURL == "" {
			errs = append(errs, fmt.Errorf("-real needs servers: set %s and %s to their addresses, or run `make demo-real`, which starts both", c.databaseVariable(), amqpVariable))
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
