package ambient

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"testing"
	"time"
	"uuid"

	"github.com/XSAM/otelsql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// failingScanner records its calls.
type failingScanner struct{ Calls []string }

func (s *failingScanner) Scan(value any) error {
	s.Calls = append(s.Calls, fmt.Sprintf("%T %[1]v", value))
	return errors.New("planned")
}

// pgxInteger has only pgx's interface for scans.
type pgxInteger struct{ Value pgtype.Int8 }

func (n *pgxInteger) ScanInt64(value pgtype.Int8) error {
	n.Value = value
	return nil
}

func scanDestinations() []any {
	return []any{
		new(any), new(string), new(*string), new(int), new(bool), new(float64), new(time.Time), new(time.Duration), new([]byte),
		new(json.RawMessage), new(sql.NullString), new(*sql.NullInt64), new(failingScanner), new(uuid.UUID), new(*uuid.UUID),
		new([]string), new(*[]string), new([]*int), new([][]int), new([2]int), new(map[string]int), new(struct{ Net int }),
		new(pgtype.Range[int32]), new(pgtype.Array[string]), new(pgtype.FlatArray[byte]), new(pgtype.PreallocBytes),
		new(netip.Prefix), new(pgxInteger), nil, 0, []string{}, (*[]string)(nil),
		new(sql.RawBytes), // a row cannot be scanned again after this
	}
}

// scanAll scans the middle column of each row into every destination, and describes the results. It calls
// interrupt between Next and Scan.
func scanAll(t *testing.T, rows *sql.Rows, interrupt func()) (results []string) {
	defer rows.Close()

	for rows.Next() {
		interrupt()

		for _, dest := range scanDestinations() {
			var first, last int
			err := rows.Scan(&first, dest, &last)
			value, _ := json.Marshal(dest)

			if dynamic, ok := dest.(*any); ok {
				dest = *dynamic
			}

			results = append(results, fmt.Sprint(reflect.TypeOf(dest), first, last, " ", string(value), " ", err))
		}
	}

	require.NoError(t, rows.Err())
	return results
}

func TestA29_ScansAreThoseOfThePool(t *testing.T) {
	onDrivers(t, sqlDrivers, func(t *testing.T, f *fixture) {
		values := []string{`7`, `1.5`, `''`, `'text'`, `'f81d4fae-7dec-11d0-a765-00a0c91e6bf6'`}
		if f.driver != "pgx" { // pgx chooses a random codec for NULL if the destination does not match the column's type
			values = append(values, `NULL`)
		}

		if f.driver == "pgx" || f.driver == "postgres" {
			values = append(values, `ARRAY['a', 'b,"c']`, `ARRAY[1, 2]`, `ARRAY[1, NULL]`, `ARRAY[[1], [2]]`, `'{}'::text[]`,
				`'{"net": 7}'::jsonb`, `'["a"]'::json`, `NULL::jsonb`, `int4range(1, 5)`, `'10.0.0.0/8'::cidr`, `md5('')::uuid`,
				`'\x00ff'::bytea`, `''::bytea`, `true`, `0.1::float4`, `'2020-01-02 03:04:05Z'::timestamptz`, `'1 hour'::interval`,
				`ARRAY['pg_class'::regclass]`) // pgx does not know the last type
		}

		db := f.sql(t)
		for _, value := range values {
			query := `SELECT 1, ` + value + `, 2 UNION ALL SELECT 3, ` + value + `, 4`
			for _, prepared := range []bool{false, true} {
				scan := func(ctx context.Context, db *sql.DB, interrupt func()) []string {
					if !prepared {
						rows, err := db.QueryContext(ctx, query)
						require.NoError(t, err)
						return scanAll(t, rows, interrupt)
					}

					stmt, err := db.PrepareContext(ctx, query)
					require.NoError(t, err)
					defer stmt.Close()

					rows, err := stmt.QueryContext(ctx)
					require.NoError(t, err)
					return scanAll(t, rows, interrupt)
				}

				want := scan(t.Context(), f.pool, func() {})
				require.Len(t, want, 2*len(scanDestinations()))
				assert.Equal(t, want, scan(t.Context(), db, func() {}), "%s outside", value)

				require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
					assert.Equal(t, want, scan(ctx, db, func() {}), "%s streamed", value)
					assert.Equal(t, want, scan(ctx, db, func() { require.NoError(t, db.PingContext(ctx)) }), "%s buffered", value)
					return nil
				}))
			}
		}
	})
}

// The pool is traced, and has a custom type.
func TestA29_ConcurrentScansIntoSlices(t *testing.T) {
	onDrivers(t, []string{"pgx"}, func(t *testing.T, f *fixture) {
		cfg, err := pgx.ParseConfig(f.admin.DSN)
		require.NoError(t, err)

		pool := otelsql.OpenDB(stdlib.GetConnector(*cfg, stdlib.OptionAfterConnect(func(ctx context.Context, conn *pgx.Conn) error {
			custom, err := conn.LoadType(ctx, "charges")
			if err == nil {
				custom.Name = "Charge"
				conn.TypeMap().RegisterType(custom)
			}
			return err
		})))
		defer pool.Close()

		f.work = uow.New(uow.SQL(pool), f.admin.Dialect)
		db := f.sql(t)
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			var group errgroup.Group
			for i := range 200 {
				group.Go(func() error {
					row := db.QueryRowContext(ctx, `SELECT ARRAY[$1::int], ROW('a')::charges, NULL::text[]`, i)
					if i%10 == 0 { // these rows are always buffered
						assert.NoError(t, db.PingContext(ctx))
					}

					var numbers []int
					var charge struct{ Order string }
					null := []string{"stale"}
					if err := row.Scan(&numbers, &charge, &null); err != nil {
						return err
					}

					assert.Equal(t, []int{i}, numbers)
					assert.Equal(t, "a", charge.Order)
					assert.Nil(t, null)
					return nil
				})
			}

			return group.Wait()
		}))
	})
}

// opaqueConnector is a driver that decodes columns, but is not recognized as pgx.
type (
	opaqueConnector struct{ driver.Connector }
	opaqueConn      struct{ *stdlib.Conn }
	opaqueRows      struct{ rowsMethods }
	rowsMethods     interface {
		Columns() []string
		Close() error
		NextRow() error
		ScanColumn(driver.ScanContext, int, any) error
	}
)

func (c opaqueConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	inner, _ := conn.(*stdlib.Conn)
	return opaqueConn{inner}, err
}

func (c opaqueConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.Conn.QueryContext(ctx, query, args)
	inner, _ := rows.(rowsMethods)
	return opaqueRows{struct{ rowsMethods }{inner}}, err
}

func (opaqueRows) Next([]driver.Value) error { return errors.ErrUnsupported }

func TestA29_BufferedScanOfAnUnknownDriverNamesTheFix(t *testing.T) {
	onDrivers(t, []string{"pgx"}, func(t *testing.T, f *fixture) {
		cfg, err := pgx.ParseConfig(f.admin.DSN)
		require.NoError(t, err)
		pool := sql.OpenDB(opaqueConnector{stdlib.GetConnector(*cfg)})
		defer pool.Close()

		f.work = uow.New(uow.SQL(pool), f.admin.Dialect)
		db := f.sql(t)
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			query := func() *sql.Row { return db.QueryRowContext(ctx, `SELECT ARRAY['a']`) }
			buffered := query()
			withScanner := query()
			streamed := query()
			var direct, scanned []string
			assert.NoError(t, streamed.Scan(&direct))

			assert.NoError(t, withScanner.Scan(pgtype.NewMap().SQLScanner(&scanned)))
			assert.Equal(t, [][]string{{"a"}, {"a"}}, [][]string{direct, scanned})
			assert.Regexp(t, "read into memory .* scan into an sql.Scanner, or close the rows", buffered.Scan(new([]string)))

			return nil
		}))
	})
}
