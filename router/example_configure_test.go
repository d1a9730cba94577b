package router_test

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The producer sends the same order under two message IDs. The order ID serves as the idempotency
// key, so the second message is skipped as a duplicate.
func ExampleConfigure() {
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)

	db := openDatabase()
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.SQLite)

	r, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
	if err != nil {
		panic(err)
	}

	subscriber := router.Configure(broker, router.SubscriberConfig{
		EnableInbox:    router.On,
		IdempotencyKey: func(msg *message.Message) (tenant, key string) { return "", msg.Metadata.Get("order_id") },
	})

	r.AddConsumerHandler("billing", "orders_placed", subscriber, func(msg *message.Message) error {
		fmt.Println("charged by", msg.UUID)
		return nil
	})

	ended := make(chan error)
	go func() { ended <- r.Run(context.Background()) }()

	select {
	case <-r.Running():
	case err := <-ended:
		panic(err)
	}

	for _, id := range []string{"message-1", "message-2"} {
		msg := message.NewMessage(id, nil)
		msg.Metadata.Set("order_id", "7")
		if err := broker.Publish("orders_placed", msg); err != nil {
			panic(err)
		}
	}

	if err := r.Close(); err != nil {
		panic(err)
	}

	fmt.Println("ended:", <-ended)
	// Output:
	// charged by message-1
	// ended: <nil>
}
