package inboxstore_test

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA14_OnlyAPrivateSQLiteDatabaseNeedsNoBusyTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		dsn         string
		connections int
		accepted    bool
	}{
		"unnamed memory":               {dsn: ":memory:", connections: 1, accepted: true},
		"named memory":                 {dsn: "file:single?mode=memory&cache=shared", connections: 1, accepted: true},
		"memory with more connections": {dsn: "file:pooled?mode=memory&cache=shared", connections: 2},
		"file":                         {dsn: filepath.Join(t.TempDir(), "app.db") + "?_pragma=synchronous(off)", connections: 1},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := sql.Open("sqlite", test.dsn)
			require.NoError(t, err)
			defer db.Close()
			db.SetMaxOpenConns(1)
			require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
			db.SetMaxOpenConns(test.connections)

			err = inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite)).Check(t.Context())

			if test.accepted {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "busy_timeout is 0")
			}
		})
	}
}
