package migrate_test

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// FS returns the migration files for use with another migration tool. The files contain the
// configured table names.
func ExampleFS() {
	files, err := migrate.FS(dialect.Postgres.WithNames(dialect.Names{Outbox: "billing_outbox"}))
	if err != nil {
		panic(err)
	}

	names, err := fs.Glob(files, "*.sql")
	if err != nil {
		panic(err)
	}

	text, err := fs.ReadFile(files, names[0])
	if err != nil {
		panic(err)
	}

	fmt.Println(names[0])
	fmt.Println(strings.Contains(string(text), `CREATE TABLE "billing_outbox"`))
	// Output:
	// 00001_inbox_and_outbox.sql
	// true
}
