package server

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// ForwardConfig holds the flags of the forward command.
type ForwardConfig struct {
	outboxstore.ForwarderConfig
	URL, Exchange, routingKey string
	allowUnroutable           bool
	listen                    string
	level                     string
	version                   string // program version for the startup log
	keepForwarded, keepDead   *config.Age
}

// TopicPlaceholder is replaced by the message's topic in the exchange and the routing key.
const TopicPlaceholder = "{topic}"

// MaxNameLength is AMQP's limit for exchange names and routing keys, in bytes.
const MaxNameLength = 255

func ForwardCommand(app *cli.App, version string) *cobra.Command {
	c := ForwardConfig{version: version}
	cmd := &cobra.Command{
		Use: "forward", Short: "Publish the outbox to RabbitMQ, for producers without a forwarder of their own", Args: cli.NoArgs,
		Long: `Publish what is committed in the outbox to RabbitMQ, at least once, until it is stopped by SIGTERM or Ctrl-C. A service with the
library's router has a forwarder already. Any number may run on one outbox. Exchanges and queues are not declared: they must
be there. Every flag can be set by an environment variable. Where nothing else is said, 0 stands for the default.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			app.Secrets.Add(c.URL)
			return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error { return runForwarder(ctx, app, db, c) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.URL, "amqp-url", "", "RabbitMQ: amqp://user:password@host:5672/")
	f.StringVar(&c.Exchange, "exchange", "", "exchange to publish to; "+TopicPlaceholder+" stands for the topic (default: the default exchange)")
	f.StringVar(&c.routingKey, "routing-key", TopicPlaceholder, "routing key; with the default exchange, the queue's name")
	f.BoolVar(&c.allowUnroutable, "allow-unroutable", false, "take a message for published although no queue is bound for it")
	f.StringVar(&c.listen, "listen", "", "address of /healthz, /readyz and /metrics, such as :9464 (default: none)")
	f.StringVar(&c.level, "log-level", "info", "debug, info, warn or error")
	f.StringVar(&c.Owner, "owner", "", "name of this forwarder in the table (default: host, process and a random part)")
	f.IntVar(&c.Batch, "batch", 200, "messages that one claim leases, 1 to 10000")
	f.IntVar(&c.Workers, "workers", 100, "messages that are published at a time, 1 to 10000")
	f.DurationVar(&c.Poll, "poll", time.Second, "longest time between two looks for messages, at least 1ms")
	f.DurationVar(&c.Lease, "lease", time.Minute, "how long messages are held without a sign of life, at least 100ms")
	f.DurationVar(&c.PublishTimeout, "publish-timeout", 30*time.Second, "longest publication of a message, at least 1ms")
	f.DurationVar(&c.DrainTimeout, "drain-timeout", 10*time.Second, "how long messages that are being published may go on at the end, at least 1ms")
	f.IntVar(&c.MaxRejections, "max-rejections", 5, "refusals at which a message is dead, 1 to 1000000")
	f.BoolVar(&c.DeleteForwarded, "delete-forwarded", false, "delete messages once they are published")
	c.keepForwarded = config.AgeFlag(f, "keep-forwarded", 7*24*time.Hour, "how long published messages are kept; 0: for ever")
	c.keepDead = config.AgeFlag(f, "keep-dead", 30*24*time.Hour, "how long dead messages are kept; 0: for ever")
	f.VisitAll(config.BindEnv)
	return cmd
}

func runForwarder(ctx context.Context, app *cli.App, db *database.DB, c ForwardConfig) (err error) {
	logger, err := app.Logger(c.level)
	if err != nil {
		return err
	}
	for name, pattern := range map[string]string{"exchange": c.Exchange, "routing-key": c.routingKey} {
		if n := len(strings.ReplaceAll(pattern, TopicPlaceholder, "")); n > MaxNameLength {
			return cli.Usagef("%s has %d bytes, at most %d are allowed", app.Source(name), n, MaxNameLength)
		}
	}
	metrics, err := NewMetrics(db.Outbox)
	if err != nil {
		return err
	}
	defer metrics.Close()
	publisher, err := rabbitmq.NewPublisher(c.Publisher(), logger)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	defer func() { err = errors.Join(err, publisher.Close()) }()
	c.Logger, c.MeterProvider = logger, metrics.provider
	forwarder, err := outboxstore.NewForwarder(db.Outbox, publisher, c.ForwarderConfig)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	if err := db.Outbox.Check(ctx); err != nil {
		return err
	}

	// On shutdown, the forwarder drains before the purge loop and the HTTP server stop.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	defer func() {
		stop()
		wg.Wait()
	}()
	if c.listen != "" {
		server, err := listen(app, c.listen, Endpoints(db, publisher, metrics.Handler))
		if err != nil {
			return err
		}
		wg.Go(func() {
			server.serve(background, logger, "Health and metrics are not served any more; the forwarder goes on")
		})
		logger.Info("Health and metrics are served", watermill.LogFields{"address": server.address()})
	}
	wg.Go(func() { // reports a wrong address or password even if the outbox is empty
		if err := publisher.Ping(background); err != nil && background.Err() == nil {
			logger.Error("RabbitMQ cannot be reached; the forwarder goes on trying when there are messages", err, nil)
		}
	})
	policy := outboxstore.PurgePolicy{Forwarded: time.Duration(*c.keepForwarded), Dead: time.Duration(*c.keepDead), Chunk: database.PurgeChunk}
	wg.Go(func() { purgeLoop(background, db.Outbox, policy, telemetry.NewPurged(metrics.provider).Outbox, logger) })
	logger.Info("The forwarder runs", watermill.LogFields{"version": c.version})
	err = forwarder.Run(ctx)
	logger.Info("The forwarder has stopped", nil)
	return err
}

// Publisher returns the configuration of a publisher that declares no exchanges or queues.
func (c ForwardConfig) Publisher() rabbitmq.PublisherConfig {
	name := func(pattern string) func(topic string) string {
		return func(topic string) string { return strings.ReplaceAll(pattern, TopicPlaceholder, topic) }
	}
	confirmTimeout := c.PublishTimeout // the publisher's default could expire first
	if confirmTimeout < time.Millisecond {
		confirmTimeout = 0 // let the forwarder reject the value, so the error names the right flag
	}
	return rabbitmq.PublisherConfig{
		Config: wmamqp.Config{
			Connection:      wmamqp.ConnectionConfig{AmqpURI: c.URL},
			Marshaler:       wmamqp.DefaultMarshaler{}, // the publisher substitutes its own marshaler with these settings
			Exchange:        wmamqp.ExchangeConfig{GenerateName: name(c.Exchange)},
			Publish:         wmamqp.PublishConfig{GenerateRoutingKey: name(c.routingKey)},
			TopologyBuilder: rabbitmq.ExistingTopology{},
		},
		AllowUnroutable: c.allowUnroutable,
		ConfirmTimeout:  confirmTimeout,
	}
}
