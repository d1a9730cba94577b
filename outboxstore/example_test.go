package outboxstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// printer is a stand-in for a broker's publisher.
type printer struct{}

func (printer) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		fmt.Println("published on", topic+":", msg.UUID)
	}
	return nil
}

func (printer) Close() error { return nil }

// openDatabase returns an empty SQLite database that has the library's tables.
func openDatabase(ctx context.Context) *sql.DB {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		panic(err)
	}
	db.SetMaxOpenConns(1) // each connection would have a separate database

	if err := migrate.Up(ctx, db, dialect.SQLite); err != nil {
		panic(err)
	}
	return db
}

// A message published in a unit of work reaches the broker only after the transaction commits. If
// the transaction is rolled back, the message is discarded. The router runs a forwarder
// automatically; this example creates one for a producer that has no router.
func ExampleForwarder() {
	ctx := context.Background()
	db := openDatabase(ctx)
	defer db.Close()

	work := uow.New(uow.SQL(db), dialect.SQLite)
	outbox := outboxstore.New(work)
	place := func(order string, fault error) error {
		return work.Do(ctx, func(ctx context.Context) error {
			event := message.NewMessageWithContext(ctx, order, nil)
			return errors.Join(outbox.Publisher().Publish("orders_placed", event), fault)
		})
	}

	fmt.Println("order-1:", place("order-1", nil))
	fmt.Println("order-2:", place("order-2", errors.New("out of stock")))

	forwarder, err := outboxstore.NewForwarder(outbox, printer{}, outboxstore.ForwarderConfig{})
	if err != nil {
		panic(err)
	}

	n, err := forwarder.RunOnce(ctx) // use Run to publish until ctx is canceled
	fmt.Println(n, err)
	// Output:
	// order-1: <nil>
	// order-2: out of stock
	// published on orders_placed: order-1
	// 1 <nil>
}
