package uow_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A handler needs only a context that carries a transaction, so a unit test can call it inside Do.
func ExampleUnitOfWork_Do() {
	charge := func(msg *message.Message) error { // the handler
		tx, err := uow.Tx[*sqlx.Tx](msg.Context())
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(msg.Context(), `INSERT INTO charges (order_id) VALUES (?)`, string(msg.Payload))
		return err
	}

	dir, err := os.MkdirTemp("", "example") // t.TempDir() in a test
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := sqlx.Open("sqlite", "file:"+filepath.Join(dir, "test.db")+"?_txlock=immediate")
	check(err)
	defer db.Close()

	db.MustExec(`CREATE TABLE charges (order_id TEXT NOT NULL)`)

	work := uow.New(uow.SQLX(db), dialect.SQLite)
	check(work.Do(context.Background(), func(ctx context.Context) error {
		return charge(message.NewMessageWithContext(ctx, "message-1", []byte("order-1")))
	}))
	var charged []string
	check(db.Select(&charged, `SELECT order_id FROM charges`))
	fmt.Println("charged:", charged)
	// Output: charged: [order-1]
}
