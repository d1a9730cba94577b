package outboxstore_test

import (
	"context"
	"log"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func Example() {
	ctx := context.Background()
	brokerPublisher := printer{}

	db := openDatabase(ctx)
	defer db.Close()

	work := uow.New(uow.SQL(db), dialect.SQLite)
	outbox := outboxstore.New(work)
	err := work.Do(ctx, func(ctx context.Context) error {
		// The application's writes go here.
		placed := message.NewMessageWithContext(ctx, "order-1", []byte(`{"cents":100}`))
		return outbox.Publisher().Publish("orders_placed", placed)
	})
	if err != nil {
		log.Fatal(err)
	}

	// The router runs a forwarder automatically. Without a router, create one.
	forwarder, err := outboxstore.NewForwarder(outbox, brokerPublisher, outboxstore.ForwarderConfig{})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := forwarder.RunOnce(ctx); err != nil { // Run publishes until ctx is canceled
		log.Fatal(err)
	}
	// Output: published on orders_placed: order-1
}
