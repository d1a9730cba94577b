// Shards is a billing service whose replicas consume from a RabbitMQ cluster and write to two
// PostgreSQL shards. The broker routes each tenant's orders to the queue of its shard. See
// README.md.
//
//	shards [-outage 15s]          run a demo on temporary servers, and stop one shard under load
//	shards setup TENANT=SHARD...  create the tables, queues and bindings
//	shards replica                run one replica of the service
//
// The setup and replica commands read two environment variables:
//
//	AMQP_URL  the cluster's nodes, separated by commas
//	SHARDS    NAME=URL pairs, separated by spaces, such as "a=postgres://db-a/shop b=postgres://db-b/shop"
//
// replica.go and setup.go are the code to copy into a service.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
)

func main() {
	outage := flag.Duration("outage", 15*time.Second, "how long the demo stops shard b")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, flag.Args(), *outage)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string, outage time.Duration) error {
	if len(args) == 0 {
		return demo(ctx, outage)
	}
	if args[0] != "setup" && args[0] != "replica" {
		return fmt.Errorf("unknown command %q; use setup or replica, or no command for the demo", args[0])
	}

	brokerURL := os.Getenv("AMQP_URL")
	shards, err := parsePairs(strings.Fields(os.Getenv("SHARDS")))
	if err != nil {
		return fmt.Errorf("SHARDS: %w", err)
	}
	if brokerURL == "" || len(shards) == 0 {
		return errors.New(`set AMQP_URL and SHARDS, such as amqp://node1,amqp://node2 and ` +
			`"a=postgres://db-a/shop b=postgres://db-b/shop"`)
	}

	if args[0] == "replica" {
		replica(ctx, brokerURL, shards)
		return nil
	}

	tenants, err := parsePairs(args[1:])
	if err != nil {
		return fmt.Errorf("tenants: %w", err)
	}

	return setup(ctx, brokerURL, shards, tenants)
}

// parsePairs parses NAME=VALUE entries. Its error does not quote an entry, which can contain a password.
func parsePairs(entries []string) (map[string]string, error) {
	values := map[string]string{}
	for i, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		incomplete := name == "" || value == ""
		repeated := values[name] != ""
		bareURL := strings.Contains(name, "://") // the "=" belongs to the URL, as in ?sslmode=disable
		if incomplete || repeated || bareURL {
			return nil, fmt.Errorf("entry %d must have the form NAME=VALUE, with a unique name", i+1)
		}
		values[name] = value
	}

	return values, nil
}
