// Quickstart is the README's example, on PostgreSQL and RabbitMQ. It publishes an order through the
// outbox, and an idempotent consumer writes the order's ledger entry. RabbitMQ delivers the event
// twice, and the inbox skips the duplicate.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var (
	orderFlag     = flag.String("order", "1", "the order to place")
	accountFlag   = flag.String("account", "retail", "the account of the order's ledger entry")
	duplicateFlag = flag.Bool("duplicate", true, "send the order's event twice")
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	flag.Parse()

	// In a service, pass slog.Default() to NewSlogLogger.
	logger := watermill.NewSlogLogger(slog.New(quietHandler{slog.Default().Handler()}))

	dsn := cmp.Or(os.Getenv("POSTGRES_DSN"), os.Getenv("WATERMILL_INBOX_DSN"))
	url := cmp.Or(os.Getenv("AMQP_URL"), os.Getenv("WATERMILL_INBOX_AMQP_URL"))
	if dsn == "" || url == "" {
		log.Fatal("set WATERMILL_INBOX_DSN and WATERMILL_INBOX_AMQP_URL, " +
			"such as postgres://localhost/app?sslmode=disable and amqp://guest:guest@localhost:5672/; " +
			"make services starts both servers and prints these variables")
	}

	db, err := sqlx.Open("postgres", dsn)
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(20) // a handler processes 16 messages concurrently
	db.SetMaxIdleConns(20) // database/sql keeps only 2 idle connections by default

	check(migrate.Up(ctx, db.DB, dialect.Postgres))
	_, err = db.Exec(`
		CREATE TABLE IF NOT EXISTS accounts AS SELECT 'retail' AS name;
		CREATE TABLE IF NOT EXISTS ledger (order_id text NOT NULL, account text NOT NULL)`)
	check(err)

	queueConfig := func(consumer string) amqp.Config {
		return amqp.NewDurablePubSubConfig(url, amqp.GenerateQueueNameTopicNameWithSuffix(consumer))
	}

	// Each consumer needs its own queue. On a shared queue, each event reaches only one consumer.
	queue := func(consumer string) message.Subscriber {
		subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: queueConfig(consumer)}, logger)
		check(err)
		return subscriber
	}

	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: queueConfig("")}, logger)
	check(err)
	defer publisher.Close()

	check(run(ctx, db, queue, publisher, logger))
}

// run starts the billing consumer, places one order, and handles messages until ctx is canceled.
func run(
	ctx context.Context,
	db *sqlx.DB,
	queue func(consumer string) message.Subscriber,
	publisher message.Publisher,
	logger watermill.LoggerAdapter,
) error {
	work := uow.New(uow.SQLX(db), dialect.Postgres) // the caller opens and closes db
	inboxStore := inboxstore.New(work)
	outbox := outboxstore.New(work)

	r, err := router.New(router.Config{Inbox: inboxStore, Outbox: outbox, Publisher: publisher}, logger)
	if err != nil {
		return err
	}

	r.AddConsumerHandler("billing", "orders_placed", queue("billing"), func(msg *message.Message) error {
		tx, err := uow.Tx[*sqlx.Tx](msg.Context())
		if err != nil {
			return err
		}

		order := string(msg.Payload)
		account := msg.Metadata.Get("account")
		if err := checkAccount(msg.Context(), tx, account); err != nil {
			return err
		}

		log.Printf("writing the ledger entry of order %s", order)
		_, err = tx.ExecContext(msg.Context(), `INSERT INTO ledger (order_id, account) VALUES ($1, $2)`, order, account)
		return err // nil commits the ledger entry and the inbox row together
	})

	go func() {
		<-r.Running()
		err := demonstrate(ctx, work, outbox, publisher)
		if ctx.Err() == nil { // ignore an error during shutdown
			check(err)
		}
	}()

	return r.Run(ctx)
}

// demonstrate places the order that the flags describe, and duplicates its event.
func demonstrate(ctx context.Context, work *uow.UnitOfWork, outbox *outboxstore.Store, publisher message.Publisher) error {
	order := *orderFlag
	account := *accountFlag

	log.Printf("placing order %s", order)
	if err := place(ctx, work, outbox, order, account); err != nil {
		return err
	}

	if !*duplicateFlag {
		return nil
	}

	// Send the event again, as a forwarder does after a lost confirm.
	return publisher.Publish("orders_placed", orderPlaced(ctx, order, account))
}

// place writes an order and its event in one transaction.
func place(ctx context.Context, work *uow.UnitOfWork, outbox *outboxstore.Store, order, account string) error {
	return work.Do(ctx, func(ctx context.Context) error {
		// Insert the order here with uow.Tx. It commits together with the event.
		return outbox.Publisher().Publish("orders_placed", orderPlaced(ctx, order, account))
	})
}

// orderPlaced derives the event's ID from the order, so a client that retries the request produces a
// duplicate, not a second event.
func orderPlaced(ctx context.Context, order, account string) *message.Message {
	msg := message.NewMessageWithContext(ctx, "placed-"+order, []byte(order))
	msg.Metadata.Set("account", account)
	outboxstore.SetIdempotencyKey(msg, "", msg.UUID) // a retry is a duplicate even if its payload differs
	return msg
}

// checkAccount returns a permanent error for an unknown account, because a retry would not help.
func checkAccount(ctx context.Context, tx *sqlx.Tx, account string) error {
	var exists bool
	if err := tx.GetContext(ctx, &exists, `SELECT EXISTS (SELECT FROM accounts WHERE name = $1)`, account); err != nil {
		return err
	}
	if !exists {
		return middleware.Permanent(fmt.Errorf("unknown account %s", account))
	}
	return nil
}

// quietHandler logs only warnings, errors and skipped duplicates, which the library reports at debug level.
type quietHandler struct{ slog.Handler }

func (quietHandler) Enabled(context.Context, slog.Level) bool { return true }

func (q quietHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return quietHandler{q.Handler.WithAttrs(attrs)}
}

func (q quietHandler) Handle(ctx context.Context, record slog.Record) error {
	if record.Level >= slog.LevelWarn {
		return q.Handler.Handle(ctx, record)
	}

	fields := map[string]string{}
	for field := range record.Attrs {
		fields[field.Key] = field.Value.String()
	}

	if fields["event"] == "duplicate_skipped" {
		log.Printf("%s skipped a duplicate of message %s", fields["consumer"], fields["message_uuid"])
	}

	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
