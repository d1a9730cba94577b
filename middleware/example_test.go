package middleware_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// openDatabase returns a unit of work on a temporary SQLite database that has the library's tables.
func openDatabase() (work *uow.UnitOfWork, closeDatabase func()) {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		panic(err)
	}
	db.SetMaxOpenConns(1) // each connection would have a separate database

	if err := migrate.Up(context.Background(), db, dialect.SQLite); err != nil {
		panic(err)
	}

	return uow.New(uow.SQL(db), dialect.SQLite), func() { _ = db.Close() }
}

// deliver simulates a broker: it redelivers a message until the handler succeeds.
func deliver(handler message.HandlerFunc, id string) (deliveries int) {
	for {
		deliveries++
		msg := message.NewMessageWithContext(context.Background(), id, nil)
		if _, err := handler(msg); err == nil {
			return deliveries
		}
	}
}

// failsOnce returns a handler that fails on its first run.
func failsOnce(charges *int) message.HandlerFunc {
	run := 0
	return func(*message.Message) ([]*message.Message, error) {
		run++
		if run == 1 {
			return nil, errors.New("database connection lost")
		}
		*charges++
		return nil, nil
	}
}

// Watermill's Deduplicator records a message before its handler has succeeded. If the handler
// fails, the redelivery is dropped and the message is lost.
func Example_deduplicatorLosesAFailedMessage() {
	charges := 0
	deduplicator := &wm.Deduplicator{KeyFactory: func(msg *message.Message) (string, error) { return msg.UUID, nil }}
	handler := deduplicator.Middleware(failsOnce(&charges))

	fmt.Println("deliveries:", deliver(handler, "order-1"))
	fmt.Println("charges:", charges)
	// Output:
	// deliveries: 2
	// charges: 0
}

// The inbox records a message in the handler's transaction. If the handler fails, the record is
// rolled back, so the redelivery runs the handler again. After a success, redeliveries are skipped.
func Example() {
	charges := 0
	work, closeDatabase := openDatabase() // in a service: uow.New(uow.SQLX(db), dialect.Postgres)
	defer closeDatabase()

	once := middleware.Inbox(inboxstore.New(work), middleware.InboxConfig{
		Consumer: func(*message.Message) string { return "billing" },
	})
	handler := middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{})(once(failsOnce(&charges)))

	fmt.Println("deliveries:", deliver(handler, "order-1"))
	fmt.Println("charges:", charges)
	deliver(handler, "order-1") // the broker lost the ack and redelivers
	fmt.Println("charges after a redelivery:", charges)
	// Output:
	// deliveries: 2
	// charges: 1
	// charges after a redelivery: 1
}
