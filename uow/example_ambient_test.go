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

// A repository that has only a *sql.DB joins the transaction of its caller's context.
func ExampleAmbient() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()
	pool, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "shop.db")+"?_txlock=immediate")
	check(err)
	defer pool.Close()
	ctx := context.Background()
	_, err = pool.ExecContext(ctx, `CREATE TABLE charges (order_id TEXT NOT NULL)`)
	check(err)

	work := uow.New(uow.SQL(pool), dialect.SQLite)
	db := uow.Ambient(work) // pass db to repositories instead of pool
	defer db.Close()
	saveCharge := func(ctx context.Context, order string) error { // the repository
		_, err := db.ExecContext(ctx, `INSERT INTO charges (order_id) VALUES (?)`, order)
		return err
	}

	// The router calls Do around each handler.
	check(work.Do(ctx, func(ctx context.Context) error { return saveCharge(ctx, "order-1") }))
	err = work.Do(ctx, func(ctx context.Context) error {
		if err := saveCharge(ctx, "order-2"); err != nil {
			return err
		}
		return errors.New("out of stock") // rolls back the repository's write
	})
	fmt.Println("order-2:", err)

	var charged string
	check(db.QueryRowContext(ctx, `SELECT group_concat(order_id) FROM charges`).Scan(&charged))
	fmt.Println("charged:", charged)
	// Output:
	// order-2: out of stock
	// charged: order-1
}
