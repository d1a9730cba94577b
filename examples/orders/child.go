package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// childConfig is the configuration of a child process. The parent sends it through a pipe, because
// connection strings contain passwords and other users can read command-line arguments.
type childConfig struct {
	Driver          string // database driver, a key of dialects
	Local           bool   // use SQLite and the durable inbox instead of servers
	DSN, AMQPURL    string
	Topics          Topics
	Inbox           router.Switch
	Orders, Workers int
	Seed            uint64
	Directory       string // directory of the fileTally counters
	Verbose         bool
}

// shutdownTimeout is the time limit for a child to shut down after its parent has asked it to stop or has
// died. Shutdown is normally fast, but on a busy machine it can take several close timeouts.
const shutdownTimeout = time.Minute

// runChild runs a child process in the given role and returns its exit code.
func runChild(role string, stdin io.Reader, stdout io.Closer, stderr io.Writer) int {
	// Ctrl-C reaches every process of the terminal. Ignore it, because the parent stops the
	// children.
	signal.Ignore(os.Interrupt)

	var child childConfig
	if err := json.NewDecoder(stdin).Decode(&child); err != nil {
		_, _ = fmt.Fprintf(stderr, "%s: read configuration from stdin: %v\n", role, err)
		return statusUsage
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	// Standard input ends when the parent asks this process to stop, or dies.
	go func() {
		_, _ = io.Copy(io.Discard, stdin)
		cancel()
		time.AfterFunc(shutdownTimeout, func() { os.Exit(statusFailed) })
	}()

	signalReady := func() { _ = stdout.Close() } // the parent waits for the end of this output
	err := runRole(ctx, role, child, stderr, signalReady)
	if err != nil && !errors.Is(err, context.Canceled) {
		_, _ = fmt.Fprintf(stderr, "%s: %v\n", role, err)
		return statusFailed
	}

	return statusOK
}

// runRole runs the role until it finishes or ctx is canceled. It calls ready when startup is complete.
func runRole(ctx context.Context, role string, child childConfig, stderr io.Writer, ready func()) error {
	connections := child.Workers
	if child.Local {
		connections = localConnections
	}

	db, err := openPool(child.Driver, child.DSN, connections)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()

	app := newStack(db, dialects[child.Driver], child.Topics)
	cfg := config{stderr: stderr}
	if child.Verbose {
		cfg.logger = slog.New(slog.NewTextHandler(stderr, nil)).With("process", role)
	}

	switch role {
	case producerRole:
		ready()
		err := app.placeOrders(ctx, child.Orders, child.Workers)
		if ctx.Err() != nil {
			return ctx.Err() // drivers report cancellation with different errors
		}
		return err
	case forwarderRole:
		return runForwarder(ctx, app, child, cfg, ready)
	case billing, shipping:
		return runConsumer(ctx, role, app, child, cfg, ready)
	}

	return fmt.Errorf("unknown role %q", role)
}

// runForwarder runs a forwarder, which publishes the messages that the other processes write to the
// outbox.
func runForwarder(ctx context.Context, app stack, child childConfig, cfg config, ready func()) error {
	publisher, err := app.publisher(child, newLogger(cfg))
	if err != nil {
		return err
	}

	forwarder, err := outboxstore.NewForwarder(app.outbox, publisher, forwarderConfig())
	if err != nil {
		return errors.Join(err, publisher.Close())
	}

	ready()
	err = forwarder.Run(ctx)
	return errors.Join(err, publisher.Close())
}

// runConsumer runs a router that handles the messages of one consumer. Each consumer has two such
// processes.
func runConsumer(ctx context.Context, role string, app stack, child childConfig, cfg config, ready func()) error {
	count := newFileTally(child.Directory)
	routerConfig := app.routerConfig(child.Inbox, countingMeterProvider{MeterProvider: noop.NewMeterProvider(), count: count})
	routerConfig.EnableAccepted = router.Off // handle only messages from the subscriber below

	r, err := router.New(routerConfig, newLogger(cfg))
	if err != nil {
		return err
	}

	subscriber, err := app.subscriber(role, child, newLogger(cfg))
	if err != nil {
		return err
	}

	subscriber = countingSubscriber{Subscriber: subscriber, consumer: role, count: count}
	app.addConsumer(r, role, subscriber, failureInjector{dice: newDice(child.Seed), slowAcks: true})

	go func() {
		select {
		case <-r.Running():
			ready()
		case <-ctx.Done():
		}
	}()

	return r.Run(ctx)
}

// publisher returns a publisher for RabbitMQ or, in the default mode, for the durable inbox that
// replaces the broker.
func (s stack) publisher(child childConfig, logger watermill.LoggerAdapter) (message.Publisher, error) {
	if child.Local {
		return s.inboxPublisher()
	}
	return newPublisher(child.AMQPURL, logger)
}

// subscriber returns a subscriber for RabbitMQ or, in the default mode, for the durable inbox with
// simulated lost acks.
func (s stack) subscriber(consumer string, child childConfig, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	workers := (child.Workers + 1) / 2 // each consumer runs in two processes
	if child.Local {
		subscriber, err := s.inboxSubscriber(consumer, workers, logger)
		return lossySubscriber{Subscriber: subscriber, consumer: consumer, dice: newDice(child.Seed)}, err
	}
	return newSubscriber(child.AMQPURL, consumer, workers, logger)
}
