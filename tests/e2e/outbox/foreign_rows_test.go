//go:build extended

package outbox_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C5, D6: other programs may write unusual values to outbox rows. Such a row must not block other
// messages before it, after it or in its ordering key, or break List and Stats.
func TestC5_D6_RowsOfOtherPrograms(t *testing.T) {
	t.Parallel()

	const never = "never" // stands for due_at values that never become due; such a row has a separate key
	values := map[string]map[string][]string{
		"postgres": {
			"occurred_at":  {`'-infinity'`, `'infinity'`, `'294276-12-31'`, `'4713-01-01 BC'`, `'0001-01-01'`},
			"due_at":       {`'-infinity'`, `'4713-01-01 BC'`, `'0001-01-01'`},
			never:          {`'infinity'`, `'294276-12-31'`},
			"metadata":     {`'null'`, `''`, `'[]'`, `'{"a": 1}'`, `'{"a": "\\u0000"}'`},
			"ordering_key": {`''`, `E'\\t'`}, "content_type": {`''`}, "source": {`''`}, "tenant_id": {`' '`},
		},
		"sqlite": {
			"occurred_at":  {`datetime('now')`, `'yesterday'`, `1.5`, `1e300`, `x'00'`, `-9e18`, `9223372036854775807`, `''`},
			"due_at":       {`datetime('now')`, `strftime('%Y-%m-%dT%H:%M:%fZ', 'now')`, `date('now')`, `1.5`, `-1e300`, `'soon'`, `''`, `x'00'`},
			never:          {`9e300`, `'9000-01-01'`, `9223372036854775807`},
			"metadata":     {`'null'`, `''`, `'[]'`, `x'ff'`, `1`},
			"payload":      {`'text'`, `1`, `''`},
			"ordering_key": {`''`, `x'00'`}, "content_type": {`''`, `1`}, "source": {`x'ff'`}, "topic": {`1`},
		},
	}

	for _, d := range fixture.Databases {
		t.Run(d.Name, func(t *testing.T) {
			db := d.Open(t)
			store := outboxstore.New(uow.New(uow.SQLX(db), d.Dialect))
			broker := &fake.Publisher{}
			stop := fixture.StartForwarder(t, store, broker, outboxstore.ForwarderConfig{Poll: 10 * time.Millisecond, MaxRejections: 1})

			published := func(id string) func() bool {
				return func() bool {
					return slices.Contains(broker.IDs(), id)
				}
			}

			n := 0
			for column, all := range values[d.Name] {
				for _, value := range all {
					keys := []string{"NULL", "'key'"}
					for _, key := range keys[:fixture.Size(1, 2)] {
						n++
						if fixture.Size(1, 2) == 1 { // a quick run alternates between the keys
							key = keys[n%2]
						}

						foreign := fmt.Sprint("foreign-", n)
						before := fixture.Entry("key", -n)
						_, err := store.AppendOwn(t.Context(), before)
						require.NoError(t, err)

						insertForeign(t, db, d.Dialect, foreign, column, value, key)
						what := fmt.Sprintf("the message before a row with %s = %s", column, value)
						testutil.Eventually(t, what, published(before.Message.UUID))

						for _, ours := range []outboxstore.Envelope{fixture.Entry("", n), fixture.Entry("key", n), fixture.Entry("key "+foreign, 1_000_000+n)} {
							_, err := store.AppendOwn(t.Context(), ours)
							require.NoError(t, err)
							what := fmt.Sprintf("another message despite a row with %s = %s", column, value)
							testutil.Eventually(t, what, published(ours.Message.UUID))
						}

						rows, err := store.List(t.Context(), outboxstore.Filter{})
						require.NoError(t, err, "%s = %s", column, value)
						require.NotEmpty(t, rows)

						_, err = store.Stats(t.Context())
						require.NoError(t, err, "%s = %s", column, value)

						if column != never {
							what := fmt.Sprintf("a row with %s = %s and key %s to be published or dead", column, value, key)
							testutil.EventuallyNoError(t, what, func() error {
								var state string
								require.NoError(t, db.Get(&state, `SELECT state FROM outbox_messages WHERE message_id = '`+foreign+`'`))
								if state != "forwarded" && state != "dead" {
									return fmt.Errorf("its state is %s", state)
								}
								return nil
							})
						}
					}
				}
			}

			stop()
		})
	}
}

// insertForeign writes a row as docs/formats.md shows, with one value of its own.
func insertForeign(t *testing.T, db *sqlx.DB, d dialect.Dialect, id, column, value, key string) {
	t.Helper()

	row := map[string]string{"topic": `'orders'`, "message_id": `'` + id + `'`, "payload": `'x'`, "metadata": `'{}'`, "ordering_key": key, "due_at": `now()`}
	if d.Name == dialect.SQLite.Name {
		row["due_at"] = `CAST(unixepoch('subsec') * 1000000 AS INTEGER)`
	}

	if column == "never" {
		column = "due_at"
		row["ordering_key"] = `'late ` + id + `'`
	}

	row[column] = value
	var names, values string
	for name, value := range row {
		names = names + ", " + name
		values = values + ", " + value
	}

	_, err := db.Exec(`INSERT INTO outbox_messages (` + names[2:] + `) VALUES (` + values[2:] + `)`)
	require.NoError(t, err, "%s = %s", column, value)
}

// C5, C7: on SQLite, a due time may be stored as text, which sorts after all numbers. Newer rows must
// not starve such a row.
func TestC5_C7_DatedRowAmongOthers(t *testing.T) {
	db := fixture.OpenSQLite(t)
	store := outboxstore.New(uow.New(uow.SQLX(db), dialect.SQLite))

	for name, key := range map[string]string{"dated": `NULL`, "dated with a key": `'key'`} {
		insertForeign(t, db, dialect.SQLite, name, "due_at", `datetime('now', '-1 hour')`, key)
	}

	for n := range 10 {
		_, err := store.AppendOwn(t.Context(), fixture.Entry("", n))
		require.NoError(t, err)
	}

	claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 2, Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, claimed, 2)

	for _, c := range claimed {
		require.Contains(t, c.Envelope.Message.UUID, "dated")
	}
}
