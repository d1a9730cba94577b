package router_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message that fails permanently is stored as dead, with its error. It is replayed after the
// cause is fixed.
func Example_replay() {
	ctx := context.Background()
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)

	db := openDatabase()
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.SQLite)
	inbox := inboxstore.New(work)

	r, err := router.New(router.Config{Inbox: inbox, EnableInbox: router.On}, nil)
	if err != nil {
		panic(err)
	}

	var fixed atomic.Bool
	handled := make(chan string, 1)
	r.AddConsumerHandler("billing", "orders_placed", broker, func(msg *message.Message) error {
		if !fixed.Load() {
			return middleware.Permanent(errors.New("the rate is missing")) // a retry would not help
		}
		handled <- msg.UUID
		return nil
	})

	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()

	select {
	case <-r.Running():
	case err := <-ended:
		panic(err)
	}

	if err := broker.Publish("orders_placed", message.NewMessage("order-1", nil)); err != nil {
		panic(err)
	}

	rows, err := inbox.ListDead(ctx, inboxstore.DeadFilter{Consumer: "billing"})
	if err != nil {
		panic(err)
	}

	fmt.Println("dead:", rows[0].Envelope.Message.UUID, "because", rows[0].LastError)

	fixed.Store(true)

	if _, err := inbox.ReplayDead(ctx, rows[0].Seq); err != nil {
		panic(err)
	}

	fmt.Println("handled:", <-handled)
	if err := r.Close(); err != nil {
		panic(err)
	}

	fmt.Println("ended:", <-ended)
	// Output:
	// dead: order-1 because the rate is missing
	// handled: order-1
	// ended: <nil>
}
