package router_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This example is a complete service on SQLite. It uses Watermill's in-process GoChannel as the
// broker. The order is delivered twice but charged only once.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	must(err)
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := sqlx.Open("sqlite", "file:"+filepath.Join(dir, "app.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	must(err)
	defer db.Close()

	must(migrate.Up(context.Background(), db.DB, dialect.SQLite))
	db.MustExec(`CREATE TABLE charges (order_id TEXT NOT NULL)`)

	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
	work := uow.New(uow.SQLX(db), dialect.SQLite)
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: broker,
		EnableInbox: router.On, EnableOutbox: router.On, // both are off by default for GoChannel
	}, nil)
	must(err)

	r.AddConsumerHandler("billing", "orders_placed", broker, func(msg *message.Message) error {
		tx, err := uow.Tx[*sqlx.Tx](msg.Context())
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(msg.Context(), `INSERT INTO charges (order_id) VALUES (?)`, string(msg.Payload))
		return err
	})

	ended := make(chan error)
	go func() { ended <- r.Run(context.Background()) }()

	select {
	case <-r.Running():
	case err := <-ended:
		panic(err)
	}

	for range 2 {
		must(broker.Publish("orders_placed", message.NewMessage("message-1", []byte("order-1"))))
	}

	must(r.Close())
	must(<-ended)
	var charges int
	must(db.Get(&charges, `SELECT count(*) FROM charges`))
	fmt.Println("charges:", charges)
	// Output: charges: 1
}

// openDatabase returns a temporary SQLite database with the library's tables.
func openDatabase() *sql.DB {
	db, err := sql.Open("sqlite", ":memory:")
	must(err)
	db.SetMaxOpenConns(1) // each connection would have a separate database

	must(migrate.Up(context.Background(), db, dialect.SQLite))
	return db
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
