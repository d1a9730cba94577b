package inboxstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This example accepts a message into the durable inbox and looks up its state.
func Example() {
	work, closeDB := openExampleDB()
	defer closeDB()

	ctx := context.Background()
	store := inboxstore.New(work)

	_, err := store.AcceptOwn(ctx, inboxstore.Envelope{
		Consumer: "billing",
		Message:  message.NewMessage("order-1", []byte(`{"cents":100}`)),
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

// openExampleDB returns a unit of work on a new SQLite database. A test calls testdb.New instead.
func openExampleDB() (work *uow.UnitOfWork, closeDB func()) {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(1) // each connection would have a separate database

	if err := migrate.Up(context.Background(), db, dialect.SQLite); err != nil {
		log.Fatal(err)
	}

	return uow.New(uow.SQL(db), dialect.SQLite), func() { _ = db.Close() }
}
