//go:build extended

package mysql_test

import (
	"database/sql"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlstep"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// MySQL copies conditions into derived tables by printing and parsing them again. Under
// NO_BACKSLASH_ESCAPES, a quote then ends its string, and the rest of a name is parsed as SQL.
//
// The test reads the statements from the dialect, so it covers new ones. It does not know which
// arguments are names, so it passes quotes in each. TestD6_QuotedNamesSelectTheirMessages checks results.
func TestD6_NoStatementParsesItsArguments(t *testing.T) {
	t.Parallel()

	db := openOne(t, servicetest.MySQLDSN(t)+"?sql_mode=NO_BACKSLASH_ESCAPES")
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	require.NoError(t, migrate.Throttle(t.Context(), db, dialect.MySQL))
	files, err := fs.Glob(dialect.MySQL.SQL, "*.sql")
	require.NoError(t, err)
	require.NotEmpty(t, files)

	for _, file := range files {
		queries, err := dialect.MySQL.Queries(file)
		require.NoError(t, err)

		for name, query := range queries {
			steps, err := sqlstep.Split(query)
			require.NoError(t, err)
			for i, step := range steps {
				assert.NoError(t, runWithQuotes(t, db, step), "%s %s, step %d", file, name, i+1)
			}
		}
	}
}

// quotedArgument is valid as a name, as JSON and as a topic filter.
const quotedArgument = `{"regexp": "x", "name": "o'ne\\ill\\"}`

// runWithQuotes runs a step with quotes in all arguments, and then in each argument alone. The other
// arguments are then true, false or empty, because the server drops conditions that constants decide.
func runWithQuotes(t *testing.T, db *sql.DB, step sqlstep.Step) error {
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()

	fixed := fixedArguments(step)
	for n, quoted := range slices.Compact(slices.Sorted(slices.Values(step.Args))) {
		others := []any{1, 0, ""}
		if n == 0 {
			others = append(others, quotedArgument)
		}

		for _, other := range others {
			args := make([]any, len(step.Args))
			for i, number := range step.Args {
				switch {
				case fixed[number] != nil:
					args[i] = fixed[number]
				case number == quoted:
					args[i] = quotedArgument
				default:
					args[i] = other
				}
			}

			if _, err := tx.Exec(step.Text, args...); err != nil && !slices.Contains(constraintErrors, dberror.MySQLNumber(err)) {
				return err
			}
		}
	}

	return nil
}

// constraintErrors are caused by the arbitrary arguments, after the server has planned the statement.
var constraintErrors = []uint64{
	1048, // ER_BAD_NULL_ERROR
	1062, // ER_DUP_ENTRY
	3819, // ER_CHECK_CONSTRAINT_VIOLATED (MySQL)
	4025, // ER_CONSTRAINT_FAILED (MariaDB)
}

var (
	beforeLimit = regexp.MustCompile(`(LIMIT|OFFSET|LIMIT \d+,) $`)
	beforeJSON  = regexp.MustCompile(`JSON_(TABLE|EXTRACT|LENGTH)\($`)
)

// fixedArguments returns values for the arguments that must be a number or JSON, by argument number.
func fixedArguments(step sqlstep.Step) map[int]any {
	fixed := map[int]any{}
	before := strings.Split(step.Text, "?")
	for i, number := range step.Args {
		if beforeLimit.MatchString(before[i]) {
			fixed[number] = 2
		} else if beforeJSON.MatchString(before[i]) {
			fixed[number] = quotedArgument
		}
	}

	return fixed
}
