package throttle_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Across all replicas, the consumer starts 20 messages a second, and runs one at a time for each tenant.
func ExampleNewSubscriber() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example")
	must(err)
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "app.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	must(err)
	defer db.Close()

	must(migrate.Up(ctx, db, dialect.SQLite))
	must(migrate.Throttle(ctx, db, dialect.SQLite))

	inbox := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	payments := []string{"payment-1", "payment-2", "payment-3"}
	for _, id := range payments {
		_, err := inbox.AcceptOwn(ctx, inboxstore.Envelope{
			Consumer: "charge",
			Tenant:   "shop-1", Message: message.NewMessage(id, nil),
		})
		must(err)
	}

	throttled, err := throttle.NewSubscriber(inbox, throttle.Config{
		Consumer:  "charge",
		Total:     throttle.Rule{Starts: 20, Per: time.Second},
		PerTenant: func(string) throttle.Rule { return throttle.Rule{Running: 1} },
	})
	must(err)

	r, err := router.New(router.Config{Inbox: inbox}, nil)
	must(err)

	charged := make(chan string, len(payments))
	r.AddConsumerHandler("charge", "charge", throttled, func(msg *message.Message) error {
		charged <- msg.UUID
		return nil
	})

	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()

	for range payments {
		select {
		case id := <-charged:
			fmt.Println("charged", id)
		case err := <-ended:
			panic(err)
		}
	}

	must(r.Close())
	must(<-ended)
	// Unordered output:
	// charged payment-1
	// charged payment-2
	// charged payment-3
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
