package inboxstore_test

import (
	"context"
	"fmt"
	"log"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This example accepts a message into the durable inbox and looks up its state.
func Example() {
	ctx := context.Background()
	store := inboxstore.NewMemory(uow.NewMemory()) // with a database, use inboxstore.New(work)

	_, err := store.AcceptOwn(ctx, inboxstore.Envelope{
		Consumer: "billing",
		Envelope: outboxstore.Envelope{Message: message.NewMessage("order-1", []byte(`{"cents":100}`))},
	})
	if err != nil {
		log.Fatal(err)
	}

	found, err := store.Find(ctx, inboxstore.Lookup{MessageID: "order-1"})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(found[0].Consumer, found[0].State)
	// Output: billing accepted
}
