// Command run injects faults and checks that no effect is duplicated, reordered or lost.
//
// It starts a private RabbitMQ and Postgres or MariaDB, and runs itself as producer, forwarder and consumer
// processes, which place orders and handle them with every kind of handler. A seed chooses the faults: killed
// and frozen processes, servers that crash, connections that are cut, slow or half-open, a full disk and
// more. Meanwhile a history is recorded. At the end the faults stop, the system drains, and the history is
// checked: see checks.go. A violation is printed with the seed and the shortest history that shows it.
//
// With -broker kafka it runs on Postgres and Kafka instead: see kafka_trial.go. With -cluster it also starts
// three Apache Kafka nodes, and kills and freezes them: see kafka_nodes.go.
//
// With -broken the program has one deliberate bug, which the checks must find: see variants.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// Exit codes. A broken variant must exit with statusViolation, which is distinct from a failure of the run itself.
const (
	statusOK = iota
	statusViolation
	statusFailed
)

func main() {
	if role := os.Getenv(roleVariable); role != "" {
		os.Exit(runRole(role, os.Stdin, os.Stdout, os.Stderr))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := run(ctx, os.Args[1:], os.Stdout)
	stop()
	os.Exit(status)
}

func run(ctx context.Context, args []string, out io.Writer) int {
	flags := flag.NewFlagSet("faults", flag.ContinueOnError)
	flags.SetOutput(out)
	seed := flags.Uint64("seed", uint64(time.Now().Unix()), "chooses the faults")
	minutes := flags.Float64("minutes", 1, "how long faults are injected")
	broken := flags.String("broken", "", "run a program that is wrong in one way: "+strings.Join(variantNames(), ", "))
	before := flags.String("before", "", "play a rolling deployment through: this program, built at the commit of an earlier release")
	database := flags.String("database", defaultEngine, "postgres or mariadb")
	broker := flags.String("broker", "rabbitmq", "rabbitmq or kafka; Kafka is kfake, or the cluster in "+kafkatest.Variable)
	messages := flags.Int64("messages", defaultMessages, "on Kafka: the minimum number of orders, spread over at least -minutes")
	switches := flags.Bool("switch", false, "on Kafka: switch from watermill-kafka to router/kafka and back, instead of random faults")
	cluster := flags.Bool("cluster", false, "on Kafka: start three Apache Kafka nodes, and also kill and freeze them; needs Java and Maven")

	if err := flags.Parse(args); err != nil {
		return statusFailed
	}

	if _, known := variants[*broken]; !known || flags.NArg() > 0 || *minutes <= 0 {
		_, _ = fmt.Fprintf(out, "faults: give -seed, -minutes above 0 and, to see a violation, -broken with one of: %s\n", strings.Join(variantNames(), ", "))
		return statusFailed
	}

	if _, known := engines[*database]; !known || (*before != "" && *database != defaultEngine) {
		_, _ = fmt.Fprintln(out, "faults: -database is postgres or mariadb, and postgres where -before is given")
		return statusFailed
	}

	t := trial{
		seed: *seed, lasts: time.Duration(*minutes * float64(time.Minute)), broken: *broken, before: *before, out: out,
		kafka: *broker == "kafka", messages: *messages, switches: *switches,
	}

	needed, err := t.servers(*broker, *database, *cluster)
	if err != nil {
		_, _ = fmt.Fprintln(out, "faults:", err)
		return statusFailed
	}

	servers, err := services.Start(ctx, services.Options{Only: needed, Private: true, Install: true, Log: out})
	if err != nil {
		_, _ = fmt.Fprintln(out, err)
		return statusFailed
	}

	stop := servers.Stop
	if *cluster {
		if t.cluster, err = services.StartKafkaCluster(ctx, services.KafkaOptions{Nodes: kafkaBrokers}); err != nil {
			_, _ = fmt.Fprintln(out, errors.Join(err, stop()))
			return statusFailed
		}
		stop = func() error { return errors.Join(t.cluster.Stop(), servers.Stop()) }
	}

	dir, err := os.MkdirTemp("", "watermill-inbox-faults-")
	if err != nil {
		_, _ = fmt.Fprintln(out, errors.Join(err, stop()))
		return statusFailed
	}

	t.dir = dir
	t.database = servers.Server(*database)
	t.rabbitmq = servers.Server("rabbitmq")
	status := t.run(ctx)
	if err := stop(); err != nil {
		_, _ = fmt.Fprintln(out, err)
		status = max(status, statusFailed)
	}

	if status == statusOK {
		_ = os.RemoveAll(dir)
	}

	return status
}

// servers validates the flags that depend on the broker, and returns the servers to start.
func (t trial) servers(broker, database string, cluster bool) ([]string, error) {
	switch {
	case broker == "rabbitmq" && !t.switches && !cluster:
		return []string{database, broker}, nil
	case !t.kafka:
		return nil, errors.New("-broker must be rabbitmq or kafka, and kafka with -switch or -cluster")
	case database != defaultEngine || t.before != "" || t.messages < 500:
		return nil, errors.New("-broker kafka needs -database postgres, -messages of at least 500, and no -before")
	case t.broken != "" && (t.switches || !slices.Contains(kafkaVariants, t.broken)):
		return nil, fmt.Errorf("on Kafka, -broken excludes -switch and must be one of: %s", strings.Join(kafkaVariants, ", "))
	}

	return []string{database}, nil
}
