package middleware_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This example makes the handlers of a plain Watermill router idempotent. The order is delivered
// twice and the handler's first run fails, but the outbox receives exactly one invoice.
func ExampleChain() {
	ctx := context.Background()
	work, closeDatabase := openDatabase() // in a service: uow.New(uow.SQLX(db), dialect.Postgres)
	defer closeDatabase()

	outbox := outboxstore.New(work)

	chain, err := middleware.Chain(middleware.ChainConfig{Inbox: inboxstore.New(work), Outbox: outbox})
	if err != nil {
		panic(err)
	}

	router, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	if err != nil {
		panic(err)
	}

	router.AddMiddleware(chain...)

	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
	runs := 0
	router.AddHandler("billing", "orders_placed", broker, "invoices", broker, func(msg *message.Message) ([]*message.Message, error) {
		runs++
		if runs == 1 {
			return nil, errors.New("the rate is missing")
		}
		return []*message.Message{message.NewMessage("invoice-of-"+msg.UUID, nil)}, nil
	})

	ended := make(chan error)
	go func() { ended <- router.Run(ctx) }()

	select {
	case <-router.Running():
	case err := <-ended:
		panic(err)
	}

	for range 2 {
		if err := broker.Publish("orders_placed", message.NewMessage("order-1", nil)); err != nil {
			panic(err)
		}
	}

	stats, err := outbox.Stats(ctx)
	if err != nil {
		panic(err)
	}

	fmt.Println("runs:", runs, "invoices:", stats.Pending)
	if err := router.Close(); err != nil {
		panic(err)
	}

	fmt.Println("ended:", <-ended)
	// Output:
	// runs: 2 invoices: 1
	// ended: <nil>
}
