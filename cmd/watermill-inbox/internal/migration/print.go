package migration

import (
	"io"
	"regexp"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// printJSON is the output of migrate print.
type printJSON struct {
	Dialect string `json:"dialect"`
	SQL     string `json:"sql"`
	Version int    `json:"version"`
}

func printCommand(app *cli.App) *cobra.Command {
	var name string
	var after int
	var throttle bool
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print the migration SQL for use with another tool",
		Args:  cli.NoArgs,
		Long: `Print the migration SQL for use with another migration tool.

This command does not connect to a database. It takes the SQL dialect from --dialect or --dsn.

Apply the SQL on one connection and, except on MySQL and MariaDB, in one transaction. Stop at the
first error: use "psql -1 -v ON_ERROR_STOP=1", "sqlite3 -bail" with BEGIN and COMMIT, or the MySQL
client without --force. Unlike "migrate up", the SQL does not check that the processes of earlier
releases have stopped.

On PostgreSQL, the SQL of --throttle blocks writes while it builds its indexes. For a large table,
apply only its CREATE TABLE statements, then run the statements that "migrate status" prints.`,
		RunE: func(*cobra.Command, []string) error {
			if throttle && after != 0 {
				return cli.Usagef("--throttle and --after cannot be combined; print each script separately")
			}

			d, err := resolveDialect(app, name)
			if err != nil {
				return err
			}

			// Print also validates the configured table names, so its error is a usage error. It runs even with
			// --throttle, which discards its text, because throttleSQL requires valid names.
			text, err := migrate.Print(d.WithNames(app.Names))
			if err != nil {
				return cli.Usagef("%w", err)
			}

			text = migrationsAfter(text, after)
			if throttle {
				text, err = throttleSQL(d.WithNames(app.Names))
				if err != nil {
					return err
				}
			}

			result := printJSON{Dialect: d.Name, Version: dialect.SchemaVersion, SQL: text}
			return app.Print(result, func(w io.Writer) { _, _ = io.WriteString(w, text) })
		},
	}

	cmd.Flags().StringVar(&name, "dialect", "",
		"SQL dialect: postgres, mysql, mariadb or sqlite (default: inferred from --dsn)")
	cmd.Flags().IntVar(&after, "after", 0, "print only the migrations after this number")
	cmd.Flags().BoolVar(&throttle, "throttle", false, "print only the SQL of \"migrate throttle\"")
	return cmd
}

// migrationHeader matches the comment that precedes each migration.
var migrationHeader = regexp.MustCompile(`(?m)^-- (\d+)_\S+\.sql$`)

// migrationsAfter returns the migrations in text whose number is greater than number.
//
// text is the output of [migrate.Print], which has the migrations in ascending order. The result is therefore the rest
// of text from the first such migration's header on, or "" if there is none.
func migrationsAfter(text string, number int) string {
	for _, found := range migrationHeader.FindAllStringSubmatchIndex(text, -1) {
		// found holds the start and end of the header, followed by those of the migration's number.
		headerStart := found[0]
		digits := text[found[2]:found[3]]
		if n, err := strconv.Atoi(digits); err == nil && n > number {
			return text[headerStart:]
		}
	}
	return ""
}

// resolveDialect returns the dialect that --dialect names or, if name is empty, that of the connection string.
func resolveDialect(app *cli.App, name string) (dialect.Dialect, error) {
	switch name {
	case "postgres":
		return dialect.Postgres, nil
	case "mysql", "mariadb":
		return dialect.MySQL, nil
	case "sqlite", dialect.SQLite.Name:
		return dialect.SQLite, nil
	case "":
		a, err := database.ParseAddress(app)
		return a.Dialect, err
	}

	return dialect.Dialect{}, cli.Usagef("--dialect is %q; use postgres, mysql, mariadb or sqlite",
		render.Clean(name, render.MaxQuoted))
}
