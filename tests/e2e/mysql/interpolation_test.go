//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// prepares returns the number of statements that fn prepares on the only connection of db.
func prepares(t *testing.T, db *sql.DB, fn func()) int {
	t.Helper()
	total := func() (n int) {
		require.NoError(t, db.QueryRow(`SHOW SESSION STATUS LIKE 'Com_stmt_prepare'`).Scan(new(string), &n))
		return n
	}
	before := total()
	fn()
	return total() - before
}

// JSON columns accept the application's []byte arguments, other bytes stay binary, and the library's
// statements are never prepared.
func TestApplicationArguments(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	admin := openOne(t, dsn+"?interpolateParams=false")
	require.NoError(t, migrate.Up(t.Context(), admin, dialect.MySQL))
	execute(t, admin, `CREATE TABLE orders (body JSON, raw BLOB, note TEXT)`)

	cfg, err := mysql.ParseDSN(dsn + "?interpolateParams=true&innodb_lock_wait_timeout=5")
	require.NoError(t, err)

	connector, err := mysql.NewConnector(cfg)
	require.NoError(t, err)
	wrapped := sql.OpenDB(mysqluow.Connector(connector))
	wrapped.SetMaxOpenConns(1)
	defer wrapped.Close()

	for name, c := range map[string]struct {
		db       *sql.DB
		prepared int  // prepared statements per query of the application
		json     bool // JSON columns accept []byte
	}{
		"default":         {openOne(t, dsn), 0, true},
		"connector":       {wrapped, 0, true},
		"multiStatements": {openOne(t, dsn+"?multiStatements=true"), 0, true},
		"false":           {openOne(t, dsn+"?interpolateParams=false"), 1, true},
		"last value":      {openOne(t, dsn+"?interpolateParams=true&interpolateParams=0"), 1, true},
		"true":            {openOne(t, dsn+"?interpolateParams=true"), 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			query := func(arg any) func() {
				return func() { require.NoError(t, c.db.QueryRow(`SELECT ?`, arg).Scan(new(string))) }
			}
			require.Equal(t, c.prepared, prepares(t, c.db, query("a")))
			require.Equal(t, c.prepared, prepares(t, c.db, query([]byte("a"))))

			if c.prepared == 0 {
				requireBinary(t, c.db)
			}

			work := uow.New(uow.SQL(c.db), dialect.MySQL)
			require.Zero(t, prepares(t, c.db, func() {
				store := inboxstore.New(work)
				require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: name, Topic: "orders", Payload: []byte{0xff}, Error: "declined", Attempts: 1}))
				_, err := inboxtest.Protocol(store).Seen(t.Context(), inbox.Key{Consumer: "billing", MessageID: name})
				require.NoError(t, err)
				warnings, err := backend.Of(work).Warnings(t.Context())
				require.NoError(t, err)
				require.Empty(t, warnings)
			}))

			if !c.json {
				return
			}

			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)
				_, err = tx.ExecContext(ctx, `INSERT INTO orders VALUES (?, ?, 'a;b');`, []byte(`{"by": "`+name+`"}`), []byte{0xff, 0, '\''})
				return err
			}))

			var raw []byte
			require.NoError(t, c.db.QueryRow(`SELECT raw FROM orders WHERE JSON_CONTAINS(body, ?)`, []byte(`{"by": "`+name+`"}`)).Scan(&raw))
			require.Equal(t, []byte{0xff, 0, '\''}, raw)
		})
	}

	document := []byte(`{"text": "É\n\\ ' \" 💳"}`)
	_, err = openOne(t, dsn+"?multiStatements=true").Exec(`INSERT INTO orders VALUES (?, ?, 'multi'); DO 1`, document, document)
	require.NoError(t, err)
	var raw []byte

	require.NoError(t, admin.QueryRow(`SELECT raw FROM orders WHERE note = 'multi'`).Scan(&raw))
	require.Equal(t, document, raw)
}

// requireBinary checks that bytes other than JSON stay binary, even next to a JSON argument.
func requireBinary(t *testing.T, db *sql.DB) {
	t.Helper()

	for _, arg := range [][]byte{{0xff, 0xfe}, {'"', 0xff, '"'}, []byte("é"), {}} {
		var got []byte
		var equal bool
		require.NoError(t, db.QueryRow(`SELECT x, ? = 'É' FROM (SELECT ? AS x, ? AS y UNION ALL SELECT 'a', 'b') AS u WHERE y <> 'b'`,
			arg, arg, []byte(`{}`)).Scan(&got, &equal))
		require.Equal(t, arg, got)
		require.False(t, equal)
	}
}
