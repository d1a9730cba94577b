package migration

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// schemaJSON is the output of migrate up, down and status.
type schemaJSON struct {
	Dialect string `json:"dialect"`
	Version *int   `json:"version"` // null if the tables do not exist
	Wanted  int    `json:"wanted"`
	Current bool   `json:"current"` // whether the schema is compatible with this release
	Fault   string `json:"fault,omitempty"`
	// Migration is the latest applied migration. It is omitted if another tool created the tables or the role cannot
	// read the history.
	Migration int64 `json:"migration,omitempty"`
	// MissingIndexes holds the statements that build the missing optional indexes.
	MissingIndexes []string `json:"missing_indexes,omitempty"`
}

// showVersion prints the schema version and reports whether it is compatible with this release.
func showVersion(ctx context.Context, app *cli.App, db *database.DB) (current bool, err error) {
	s := schemaJSON{Dialect: db.Dialect.Name, Wanted: dialect.SchemaVersion}
	s.Version, err = db.SchemaVersion(ctx)
	if err != nil {
		return false, err
	}
	switch {
	case s.Version == nil:
		s.Fault = "The tables are not there. Run: watermill-inbox migrate up"
	case *s.Version < s.Wanted:
		s.Fault = fmt.Sprintf("The tables are at version %d, this release needs %d. Run: watermill-inbox migrate up", *s.Version, s.Wanted)
	default:
		problem, err := schemaProblem(ctx, db)
		if err != nil {
			return false, err
		}
		s.Fault = problem
	}
	s.Current = s.Fault == ""
	if s.Current {
		s.Migration, err = migrate.Version(ctx, db.DB, db.Dialect)
		if err != nil && database.SQLState(err) != "42501" {
			return false, err
		}
		s.MissingIndexes, err = migrate.MissingIndexes(ctx, db.DB, db.Dialect)
		if err != nil {
			return false, err
		}
	}
	return s.Current, app.Print(s, func(w io.Writer) {
		if len(s.MissingIndexes) > 0 {
			defer output.Row(w, indexAdvice(s.MissingIndexes))
		}
		switch {
		case !s.Current:
			output.Row(w, s.Fault)
		case *s.Version == s.Wanted:
			text := fmt.Sprintf("The tables are at version %d, that of this release.", *s.Version)
			if s.Migration > 0 {
				text += fmt.Sprintf(" The newest migration is number %d.", s.Migration)
			}
			output.Row(w, text)
		default:
			output.Row(w, fmt.Sprintf("The tables are at version %d, newer than the %d of this release, which can work on them.", *s.Version, s.Wanted))
		}
	})
}

// indexAdvice explains how to build the missing optional indexes.
func indexAdvice(statements []string) string {
	return "An index on the age of handled messages is missing or half built; without it a purge reads the whole table after some weeks.\n" +
		"As the owner run watermill-inbox migrate up; or, where another tool has made the tables, each of these by itself:\n" + strings.Join(statements, "\n")
}

// schemaProblem describes what the tables lack for this release, regardless of their version. It ignores permission
// errors, so a role that can read only the version still gets a status.
func schemaProblem(ctx context.Context, db *database.DB) (problem string, err error) {
	for _, file := range []string{"inbox.sql", "outbox.sql"} {
		queries, err := db.Dialect.Queries(file)
		if err != nil {
			return "", err
		}
		err = db.Inbox.UnitOfWork().CheckSchema(ctx, queries["version"], queries["probe"])
		switch {
		case db.Dialect.Classify(err) == dialect.Missing:
			return "This release cannot work here: " + err.Error(), nil
		case err != nil && database.SQLState(err) != "42501":
			return "", err
		}
	}
	return "", nil
}
