package ambient

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// The callback ignores an error with which SQLite has rolled back the whole transaction.
func TestA29_NoWriteCommitsAfterSQLiteRollsBack(t *testing.T) {
	onDrivers(t, []string{"sqlite"}, func(t *testing.T, f *fixture) {
		db := f.open(t)
		for name, next := range map[string]func(context.Context) error{
			"statement":   func(ctx context.Context) error { return db.exec(ctx, insert("b")) },
			"transaction": func(ctx context.Context) error { return db.save(ctx, "b") },
			"message":     f.publish,
		} {
			err := f.work.Do(t.Context(), func(ctx context.Context) error {
				require.NoError(t, db.exec(ctx, insert("a")))
				require.Error(t, db.exec(ctx, `INSERT OR ROLLBACK INTO charges VALUES (NULL)`))
				require.ErrorContains(t, next(ctx), "SQLite rolled it back", name)
				return nil
			})
			require.ErrorContains(t, err, "NOT NULL constraint failed", name)
			require.Empty(t, f.committed(t), name)
			require.Empty(t, f.events(t), name)
		}

		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			require.Error(t, db.exec(ctx, violation)) // undoes only the statement
			return db.exec(ctx, insert("c"))
		}))

		require.Equal(t, []string{"c"}, f.committed(t))
	})
}
