package dialect_test

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlstep"
)

func mysql(files map[string]string) dialect.Dialect {
	d := dialect.MySQL
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	d.SQL = tree
	return d
}

func TestStepsOfANamedStatement(t *testing.T) {
	for text, want := range map[string][]sqlstep.Step{
		"SELECT 1": {{Text: "SELECT 1", Returns: true}},
		"UPDATE t SET a = $2, b = $1 WHERE c = $2": {{Text: "UPDATE t SET a = ?, b = ? WHERE c = ?", Args: []int{1, 0, 1}}},
		"/*M! SET x = 1 FOR */ SELECT a\nINTO @list FROM t;\n(SELECT $10) UNION ALL SELECT 2;\nDELETE FROM t": {
			{Text: "/*M! SET x = 1 FOR */ SELECT a\nINTO @list FROM t"},
			{Text: "(SELECT ?) UNION ALL SELECT 2", Args: []int{9}, Returns: true}, {Text: "DELETE FROM t"},
		},
		"INSERT INTO t VALUES (1)\nON DUPLICATE STOP;\nINSERT INTO t VALUES (2) ON DUPLICATE REPEAT;\nSELECT 1": {
			{Text: "INSERT INTO t VALUES (1)", Stops: true}, {Text: "INSERT INTO t VALUES (2)", Repeats: true}, {Text: "SELECT 1", Returns: true},
		},
		"INSERT INTO t VALUES ($1)\nRETURNING 'fresh', ''": {{Text: "INSERT INTO t VALUES (?)", Args: []int{0}, Returns: true, Row: []string{"fresh", ""}}},
	} {
		steps, err := sqlstep.Split(text)
		require.NoError(t, err)
		require.Equal(t, want, steps, text)
	}

	for text, fault := range map[string]string{"SELECT 1;\nSELECT 2": "2 of its 2 steps return rows", "SELECT $0": "invalid placeholder $0"} {
		_, err := mysql(map[string]string{"batch.sql": "-- name: find\n" + text}).Queries("batch.sql")
		require.ErrorContains(t, err, `batch.sql: statement "find"`)
		require.ErrorContains(t, err, fault)
	}
}

func TestPartsStandInTheirPlaces(t *testing.T) {
	d := mysql(map[string]string{
		"parts.sql": "-- head\n-- part: now\nNOW(6)\n-- part: row\n-- the row of a table\n{1} AS o FORCE INDEX ({1}_due);\n-- part: scope\n-- part: old\n{1}.at < {now}",
		"batch.sql": "-- part: table\ninbox_stored\n-- name: find\nSELECT '{}' FROM {row {table}} WHERE {scope} {old o};\n-- part: scope\na AND\n",
	})

	queries, err := d.Queries("batch.sql")
	require.NoError(t, err)
	require.Equal(t, dialect.Queries{"find": "SELECT '{}' FROM `inbox_stored` AS o FORCE INDEX (`inbox_stored_due`) WHERE a AND o.at < NOW(6)"}, queries)

	for text, fault := range map[string]string{"{nowhere}": "refers to undefined part {nowhere}", "{self}": "uses a part that includes itself"} {
		_, err := mysql(map[string]string{"batch.sql": "-- part: self\nx {self}\n-- name: find\nSELECT " + text}).Queries("batch.sql")
		require.ErrorContains(t, err, `statement "find" `+fault)
		require.ErrorContains(t, err, fault)
	}

	queries, err = mysql(map[string]string{"batch.sql": "-- name: find\nSELECT '{name}'"}).Queries("batch.sql")
	require.NoError(t, err)
	require.Equal(t, "SELECT '{name}'", queries["find"], "a dialect without parts may have braces")
}

func TestTablesOfMySQLHaveTheirDatabase(t *testing.T) {
	d := dialect.MySQL.WithNames(dialect.Names{Schema: "app", Outbox: "order"})
	require.Equal(t, "`app`.`order`, `app`.`order_ids`, `order_due`, `app`.`inbox_stored_numbers`",
		d.Rewrite("outbox_messages, outbox_messages_ids, outbox_messages_due, inbox_stored_numbers"))
}
