// Quickstart is the README's example, on PostgreSQL and RabbitMQ. It publishes an order through the
// outbox and charges it in an idempotent consumer. Running it twice charges the order only once.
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
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	order := flag.String("order", "1", "the order to place")
	flag.Parse()
	logger := watermill.NewSlogLogger(slog.Default())
	dsn := cmp.Or(os.Getenv("POSTGRES_DSN"), os.Getenv("WATERMILL_INBOX_DSN"))
	url := cmp.Or(os.Getenv("AMQP_URL"), os.Getenv("WATERMILL_INBOX_AMQP_URL"))
	if dsn == "" || url == "" {
		log.Fatal("set WATERMILL_INBOX_DSN and WATERMILL_INBOX_AMQP_URL, such as postgres://localhost/app and amqp://guest:guest@localhost:5672/; " +
			"make services starts both servers and prints these variables")
	}

	db, err := sqlx.Open("postgres", dsn)
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(20) // a handler processes 16 messages concurrently
	db.SetMaxIdleConns(20) // database/sql keeps only 2 idle connections by default
	check(migrate.Up(ctx, db.DB, dialect.Postgres))
	_, err = db.Exec(`CREATE TABLE IF NOT EXISTS charges (order_id text NOT NULL)`)
	check(err)

	queues := func(consumer string) amqp.Config {
		return amqp.NewDurablePubSubConfig(url, amqp.GenerateQueueNameTopicNameWithSuffix(consumer))
	}
	// Each consumer needs its own queue. On a shared queue, each event reaches only one consumer.
	queue := func(consumer string) message.Subscriber {
		subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: queues(consumer)}, logger)
		check(err)
		return subscriber
	}
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: queues("")}, logger)
	check(err)
	defer publisher.Close()

	check(run(ctx, db, queue, publisher, logger, *order))
}

func run(ctx context.Context, db *sqlx.DB, queue func(consumer string) message.Subscriber, publisher message.Publisher, logger watermill.LoggerAdapter, order string) error {
	work := uow.New(uow.SQLX(db), dialect.Postgres) // the caller opens and closes db
	inbox, outbox := inboxstore.New(work), outboxstore.New(work)

	r, err := router.New(router.Config{Inbox: inbox, Outbox: outbox, Publisher: publisher, Strict: true}, logger)
	if err != nil {
		return err
	}
	r.AddConsumerHandler("billing", "orders_placed", queue("billing"), func(msg *message.Message) error {
		tx, err := uow.Tx[*sqlx.Tx](msg.Context())
		if err != nil {
			return err
		}
		log.Printf("charging order %s", msg.Payload)
		_, err = tx.ExecContext(msg.Context(), `INSERT INTO charges (order_id) VALUES ($1)`, string(msg.Payload))
		return err // nil commits the charge and the inbox row together
	})

	go func() {
		<-r.Running()
		fmt.Printf("placing order %s: %v\n", order, place(ctx, work, outbox, order))
	}()
	return r.Run(ctx)
}

// place writes an order and its event in one transaction. The event's ID is derived from the order,
// so a client that retries the request produces a duplicate, not a second event.
func place(ctx context.Context, work *uow.UnitOfWork, outbox *outboxstore.Store, order string) error {
	return work.Do(ctx, func(ctx context.Context) error {
		// Insert the order here with uow.Tx. It commits together with the event.
		msg := message.NewMessageWithContext(ctx, "placed-"+order, []byte(order))
		return outbox.Publisher().Publish("orders_placed", msg)
	})
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
