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
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// ForwardConfig holds the flags of the forward command.
type ForwardConfig struct {
	outboxstore.ForwarderConfig
	URL, Exchange, routingKey string
	files                     brokerFiles
	allowUnroutable           bool
	listenAddress             string
	logLevel                  string
	version                   string // program version for the startup log
	keepForwarded, keepDead   time.Duration
}

// TopicPlaceholder is replaced by the message's topic in the exchange and the routing key.
const TopicPlaceholder = "{topic}"

// MaxNameLength is AMQP's limit for exchange names and routing keys, in bytes.
const MaxNameLength = 255

// ForwardCommand returns the forward command. version is the program's version, for the startup log.
func ForwardCommand(app *cli.App, version string) *cobra.Command {
	c := ForwardConfig{version: version}
	cmd := &cobra.Command{
		Use:   "forward",
		Short: "Run a standalone forwarder that publishes the outbox to RabbitMQ",
		Args:  cli.NoArgs,
		Long: `Publish committed outbox messages to RabbitMQ, at least once. The forwarder runs until it receives
SIGTERM or Ctrl-C.

Use this command for producers that only insert outbox rows; see
docs/formats.md#insert-an-outbox-row.

A service that uses the library's router already runs a forwarder if its Config.Publisher is set.
Any number of forwarders can share an outbox. Each writes a heartbeat, which the console and migrations read.

By default, a message goes to the default exchange with its topic as the routing key, so it reaches
the queue with the topic's name.

The exchanges and queues must already exist; the forwarder does not declare them. A message that is
not routed to any queue counts as rejected, unless --allow-unroutable is set.

A flag can also be set through the environment variable shown in brackets. Setting a number or a
duration to 0 selects its default. The exception is --keep-forwarded, where 0 retains messages
indefinitely.

--topics and --except-topics can be combined and repeated. They do not limit the purge, which
deletes the old messages of all topics about every five minutes.

The CA, certificate and key files require an amqps:// URL. You can rotate them and the credentials
file without a restart. If a file is missing or invalid at startup, the exit code is 2. If that
happens later, the forwarder retries as it does during a broker outage.

At shutdown, the forwarder waits for publishes in progress, and releases its other messages. The
exit code is 1 if it cannot record that in the database. After SIGKILL, its messages stay claimed
until their lease expires, and a message that was being published may be published twice.

Logs are written to standard error as JSON. The endpoints of --listen have no TLS or authentication,
so expose them only to your process supervisor and Prometheus:

  - /healthz returns 200 while the process is running.
  - /readyz returns 200 if the database and RabbitMQ are reachable and RabbitMQ has not blocked the
    connection, and 503 otherwise.
  - /metrics has the watermill_inbox.outbox.* metrics in Prometheus format.`,
		Example: cli.Examples(
			"forward --exchange events --listen :9464", "Publish to an exchange, and serve health checks and metrics",
			"forward --amqp-url amqps://rabbit-1,rabbit-2/shop --amqp-credentials-file /run/secrets/rabbitmq", "Connect to a cluster",
		),
		RunE: func(cmd *cobra.Command, _ []string) error {
			// Register the broker's passwords first, so that they are redacted from every later error and log line.
			addBrokerSecrets(app, c.URL)

			topics, err := topicFilter(app, cmd.Flags())
			if err != nil {
				return err
			}
			c.Topics = topics

			return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				return runForwarder(ctx, app, db, c)
			})
		},
	}

	c.addFlags(cmd.Flags())
	return cmd
}

// addFlags defines the flags of forward. The environment or the settings file can also set each of them.
func (c *ForwardConfig) addFlags(f *pflag.FlagSet) {
	f.StringVar(&c.URL, "amqp-url", "",
		"RabbitMQ URL, such as amqp://user:password@host:5672/; for a cluster, separate several URLs or hosts with commas")
	c.files.addFlags(f)
	addTopicFlags(f)

	f.StringVar(
		&c.Exchange,
		"exchange",
		"",
		"exchange to publish to; "+TopicPlaceholder+" is replaced by the topic (default: the default exchange)",
	)
	f.StringVar(
		&c.routingKey,
		"routing-key",
		TopicPlaceholder,
		"routing key, which is the queue name on the default exchange; "+TopicPlaceholder+" is replaced by the topic",
	)
	f.BoolVar(&c.allowUnroutable, "allow-unroutable", false,
		"treat a message as published even if it is not routed to any queue")

	f.StringVar(&c.listenAddress, "listen", "",
		"address on which to serve /healthz, /readyz and /metrics, such as :9464 (default: disabled)")
	f.StringVar(&c.logLevel, "log-level", "info", "minimum log level: debug, info, warn or error")

	f.StringVar(&c.Owner, "owner", "",
		"name recorded on the rows that this forwarder leases (default: host name, process ID and a random suffix)")
	f.IntVar(&c.Batch, "batch", 200, "maximum number of messages to claim per query, 1 to 10000")
	f.IntVar(&c.Workers, "workers", 100, "maximum number of messages to publish concurrently, 1 to 10000")
	config.DurationVar(f, &c.Poll, "poll", time.Second, "maximum interval between polls for new messages, at least 1ms")
	config.DurationVar(f, &c.Lease, "lease", time.Minute,
		"how long a claim on a message lasts unless it is renewed, at least 100ms")
	config.DurationVar(f, &c.PublishTimeout, "publish-timeout", 30*time.Second,
		"timeout for publishing one message, at least 1ms")
	config.DurationVar(f, &c.DrainTimeout, "drain-timeout", 10*time.Second,
		"how long shutdown waits for publishes in progress, at least 1ms")
	f.IntVar(&c.MaxRejections, "max-rejections", 0,
		"number of broker rejections after which a message is dead, 1 to 1000000 (default 5); unless you set it, errors of unknown cause are retried for about 3 hours")

	f.BoolVar(&c.DeleteForwarded, "delete-forwarded", false, "delete messages as soon as they are published")
	config.DurationVar(f, &c.keepForwarded, "keep-forwarded", 7*24*time.Hour,
		"how long to retain published messages; 0 retains them indefinitely")
	config.DurationVar(f, &c.keepDead, "keep-dead", 0,
		"how long to retain dead messages; by default, or with 0, they stay until they are requeued or discarded")

	f.VisitAll(config.BindEnv)
}

// runForwarder validates the settings, and publishes the outbox until ctx is canceled. The purge loop
// and the endpoints of --listen run beside the forwarder.
func runForwarder(ctx context.Context, app *cli.App, db *database.DB, c ForwardConfig) (err error) {
	logger, err := app.Logger(c.logLevel)
	if err != nil {
		return err
	}

	// The topics are not known yet, so only the fixed part of a name can be checked. If that part alone is too long,
	// no message could be published.
	for name, pattern := range map[string]string{"exchange": c.Exchange, "routing-key": c.routingKey} {
		if n := len(strings.ReplaceAll(pattern, TopicPlaceholder, "")); n > MaxNameLength {
			return cli.Usagef("%s is %d bytes long; the limit is %d (length measured without "+TopicPlaceholder+")",
				app.Source(name), n, MaxNameLength)
		}
	}

	if err := c.files.validate(app, c.URL); err != nil {
		return err
	}

	// StartMetrics also starts to save the outbox's activity counts for the console, so it is needed even without
	// --listen.
	metrics, err := StartMetrics(db.Outbox)
	if err != nil {
		return err
	}
	defer metrics.Close()

	// NewPublisher does not connect, and its settings come from the flags. Its error is therefore a usage error, as is
	// the error of NewForwarder below.
	publisher, err := rabbitmq.NewPublisher(c.Publisher(), logger)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	defer func() { err = errors.Join(err, publisher.Close()) }()

	c.MeterProvider = metrics.provider
	c.Logger = logger

	forwarder, err := outboxstore.NewForwarder(db.Outbox, publisher, c.ForwarderConfig)
	if err != nil {
		return cli.Usagef("%w", err)
	}

	// Fail at startup if the database is unavailable or lacks the outbox's tables.
	if err := db.Outbox.Check(ctx); err != nil {
		return err
	}

	// background is not canceled with ctx, but only when this function returns. The purge loop and the health and
	// metrics endpoints therefore keep running while the forwarder finishes its last publishes.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	defer func() {
		stop()
		wg.Wait()
	}()

	if c.listenAddress != "" {
		server, err := listen(app, c.listenAddress, Endpoints(db, publisher, metrics.Handler))
		if err != nil {
			return err
		}
		wg.Go(func() { server.serve(background, logger, logEndpointsFailed) })
		logEndpointsListening.Log(logger, watermill.LogFields{"address": server.address()})
	}

	// The publisher otherwise connects only when it has a message. Ping it once, so that a wrong address or password
	// is logged at startup even if the outbox is empty.
	wg.Go(func() {
		if err := publisher.Ping(background); err != nil && background.Err() == nil {
			logBrokerUnavailable.Log(logger, err, nil)
		}
	})

	policy := outboxstore.PurgePolicy{
		Forwarded: c.keepForwarded,
		Dead:      c.keepDead,
		Chunk:     database.PurgeChunk,
	}
	wg.Go(func() { purgeLoop(background, db.Outbox, policy, metrics.provider, logger) })

	logForwarderStarted.Log(logger, startupFields(c))
	err = forwarder.Run(ctx)
	logForwarderStopped.Log(logger, nil)

	return err
}

// Publisher returns the configuration of the RabbitMQ publisher for these flags. The publisher declares no exchanges
// or queues, so they must already exist.
func (c ForwardConfig) Publisher() rabbitmq.PublisherConfig {
	name := func(pattern string) func(topic string) string {
		return func(topic string) string { return strings.ReplaceAll(pattern, TopicPlaceholder, topic) }
	}

	// The publisher has its own timeout for the broker's confirmation. Its default could expire before a longer
	// --publish-timeout, so both get the same value.
	confirmTimeout := c.PublishTimeout
	if confirmTimeout < time.Millisecond {
		// The flag is either 0 or invalid. Select the publisher's default in both cases, so that NewPublisher
		// succeeds. NewForwarder then rejects an invalid value, with an error that config.TranslateError can attribute
		// to --publish-timeout.
		confirmTimeout = 0
	}

	cfg := rabbitmq.PublisherConfig{
		Connection: wmamqp.ConnectionConfig{AmqpURI: c.files.withTLS(c.URL)},
		// The rabbitmq package replaces DefaultMarshaler with a rabbitmq.Marshaler that has the
		// same settings.
		Marshaler:       wmamqp.DefaultMarshaler{},
		Exchange:        wmamqp.ExchangeConfig{GenerateName: name(c.Exchange)},
		Publish:         wmamqp.PublishConfig{GenerateRoutingKey: name(c.routingKey)},
		TopologyBuilder: rabbitmq.ExistingTopology{},
		AllowUnroutable: c.allowUnroutable,
		ConfirmTimeout:  confirmTimeout,
	}

	if c.files.credentialsPath != "" {
		cfg.Credentials = c.files.readCredentials
	}

	return cfg
}
