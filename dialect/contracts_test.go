package dialect_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// A statement's contract is in the PostgreSQL file, or in its own file if PostgreSQL lacks the statement.
func TestD4_EveryStatementHasAContract(t *testing.T) {
	ofPostgres := statements(t, dialect.Postgres)

	for _, d := range builtIn {
		for place, file := range statements(t, d) {
			_, isOfPostgres := ofPostgres[place]
			if isOfPostgres && d.Name != dialect.Postgres.Name {
				continue
			}

			name := strings.TrimPrefix(place, file+": ")
			comment := commentAbove(readFile(t, d, file), name)

			assert.NotEmpty(t, comment, "%s: %s has no contract", d.Name, place)
			assert.NotRegexp(t, `^-- (Arguments|Further arguments|Columns):`, comment,
				"%s: the contract of %s must begin with what the statement does", d.Name, place)
		}
	}
}

// commentAbove returns the comment that directly precedes the heading of a statement, or "".
func commentAbove(text, name string) string {
	before, _, _ := strings.Cut(text, "-- name: "+name+"\n")
	paragraphs := strings.Split(before, "\n\n")

	last := paragraphs[len(paragraphs)-1]
	if !strings.HasPrefix(last, "--") {
		return ""
	}
	return last
}
