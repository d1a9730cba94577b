package middleware_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A handler that calls a remote service runs without a transaction. The messages that it publishes
// reach the outbox only if it succeeds.
func ExampleLeased() {
	work, closeDatabase := openDatabase() // in a service: uow.New(uow.SQLX(db), dialect.Postgres)
	defer closeDatabase()

	inbox := inboxstore.New(work)
	outbox := outboxstore.New(work)
	tries := 0
	ship := middleware.Leased(work, inbox, middleware.LeasedConfig{
		Inbox:  middleware.InboxConfig{Consumer: func(*message.Message) string { return "shipping" }},
		Outbox: outbox,
	})(func(msg *message.Message) ([]*message.Message, error) {
		tries++
		shipped := message.NewMessageWithContext(msg.Context(), "shipped-"+msg.UUID, nil)
		if err := outbox.Publisher().Publish("orders_shipped", shipped); err != nil {
			return nil, err
		}

		if tries == 1 {
			return nil, errors.New("the carrier is unavailable")
		}

		return nil, nil
	})

	for range 3 { // simulate three deliveries of the same message
		msg := message.NewMessageWithContext(context.Background(), "order-1", nil)
		_, err := ship(msg)
		stats, _ := outbox.Stats(context.Background())
		fmt.Println("runs:", tries, "error:", err, "pending in the outbox:", stats.Pending)
	}
	// Output:
	// runs: 1 error: the carrier is unavailable pending in the outbox: 0
	// runs: 2 error: <nil> pending in the outbox: 1
	// runs: 2 error: <nil> pending in the outbox: 1
}
