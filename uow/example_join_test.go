package uow_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Join runs a function in a savepoint of your transaction. A failure rolls back only that
// function's writes. You commit the transaction yourself.
func ExampleUnitOfWork_Join() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "app.db")+"?_txlock=immediate")
	check(err)
	defer db.Close()

	_, err = db.Exec(`CREATE TABLE orders (id TEXT NOT NULL)`)
	check(err)

	ctx := context.Background()
	work := uow.New(uow.SQL(db), dialect.SQLite)
	tx, err := db.BeginTx(ctx, nil)
	check(err)

	place := func(order string, fault error) error {
		return work.Join(ctx, tx, func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			check(err)
			_, err = tx.ExecContext(ctx, `INSERT INTO orders (id) VALUES (?)`, order)
			return errors.Join(err, fault)
		})
	}

	fmt.Println("order-1:", place("order-1", nil))
	fmt.Println("order-2:", place("order-2", errors.New("out of stock")))
	check(tx.Commit())

	var kept string
	check(db.QueryRow(`SELECT group_concat(id) FROM orders`).Scan(&kept))
	fmt.Println("kept:", kept)
	// Output:
	// order-1: <nil>
	// order-2: out of stock
	// kept: order-1
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
