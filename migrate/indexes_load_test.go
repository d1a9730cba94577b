//go:build extended

package migrate_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The index on the age of processed messages is built without blocking a running service, also after an
// interrupted build.
func TestD3_IndexIsBuiltUnderLoad(t *testing.T) {
	for _, names := range []dialect.Names{{}, {Schema: "app", Inbox: "taken"}} {
		t.Run(names.Schema, func(t *testing.T) {
			dsn := servicetest.PostgresDSN(t)
			db := open(t, "postgres", dsn, 1)
			another := open(t, "postgres", dsn, 2)
			execute(t, db, `CREATE SCHEMA app`)
			d := dialect.Postgres.WithNames(names)
			require.NoError(t, migrate.Up(t.Context(), db, d))
			handled, stop := work(t, uow.New(uow.SQL(open(t, "postgres", dsn, 4)), d))
			defer stop()

			table := d.Names().Rewrite("inbox_messages")
			begin := func() *sql.Tx {
				slow, err := another.Begin()
				require.NoError(t, err)
				execute(t, slow, `INSERT INTO `+table+` (consumer, message_id) VALUES ('slow', md5(random()::text)::uuid)`)
				return slow
			}

			for _, interrupted := range []bool{false, true} {
				execute(t, db, `DROP INDEX `+read(t, db, `SELECT indexrelid::regclass::text FROM pg_index WHERE indexrelid::regclass::text LIKE '%handled'`))
				slow := begin()
				requireMissing(t, another, d, 1)

				if interrupted {
					ctx, cancel := context.WithCancel(t.Context())
					built := make(chan error, 1)
					go func() { built <- migrate.BuildIndexes(ctx, db, d) }()
					awaitBuild(t, another)

					cancel()
					require.Error(t, <-built)
					testutil.Eventually(t, "the end of the canceled build", func() bool { return !waits(t, another) })
					requireMissing(t, another, d, 2)
				}

				built := make(chan error, 1)
				go func() { built <- migrate.Up(t.Context(), db, d) }()
				awaitBuild(t, another)
				requireMissing(t, another, d, 0) // reporting an index that is being built would get it dropped

				before := handled.Load()
				testutil.EventuallyNoError(t, "more than 100 handled messages during the build", func() error {
					if n := handled.Load() - before; n <= 100 {
						return fmt.Errorf("got %d", n)
					}
					return nil
				})
				require.NoError(t, slow.Commit())
				require.NoError(t, <-built)
				requireMissing(t, db, d, 0)
				require.Contains(t, read(t, db, byAge), "btree")
				require.NotContains(t, read(t, db, byAge), "invalid")
			}

			stop()
			require.Equal(t, fmt.Sprint(handled.Load()), read(t, db, `SELECT count(*)::text FROM `+table+` WHERE consumer = 'billing'`))
		})
	}
}
