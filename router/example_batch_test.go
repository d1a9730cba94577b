package router_test

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This example handles three messages in one transaction. They are accepted into the durable inbox,
// so it needs no broker.
func ExampleRouter_AddBatchHandler() {
	ctx := context.Background()

	db := openDatabase()
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.SQLite)

	inbox := inboxstore.New(work)
	for _, id := range []string{"order-1", "order-2", "order-3"} {
		_, err := inbox.AcceptOwn(ctx, inboxstore.Envelope{
			Consumer: "billing", Message: message.NewMessage(id, nil),
		})
		if err != nil {
			panic(err)
		}
	}

	subscriber, err := inboxstore.NewSubscriber(inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
	if err != nil {
		panic(err)
	}

	r, err := router.New(router.Config{Inbox: inbox}, nil)
	if err != nil {
		panic(err)
	}

	handled := make(chan int, 3)
	r.AddBatchHandler("billing", "orders_placed", subscriber, router.BatchConfig{MaxMessages: 3, Wait: time.Minute},
		func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
			handled <- len(messages)
			return nil, nil
		})

	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	fmt.Println("messages in the batch:", <-handled)

	if err := r.Close(); err != nil {
		panic(err)
	}

	fmt.Println("ended:", <-ended)
	// Output:
	// messages in the batch: 3
	// ended: <nil>
}
