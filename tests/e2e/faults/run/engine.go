package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	_ "github.com/go-sql-driver/mysql" // MariaDB driver
	_ "github.com/lib/pq"              // Postgres driver

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// engine is a database system on which a trial can run. Engines use the server names of package services.
type engine struct {
	dialect dialect.Dialect
	open    func(dsn string) (*sql.DB, error)
	schema  []string // the application's tables
	orderID string   // SQL expression for the order ID of a stored message
	now     string   // SQL expression for the current time, as the library stores it
	// trigger is a format that creates a row-level trigger from its name, event, condition and statement.
	trigger string
	// insertOrder inserts an order, and does nothing if it already exists.
	insertOrder string
	// database returns the DSN of the named database on the server.
	database func(server, name string) string
	// member returns a proxy and a DSN for one process. The DSN makes the process's sessions identifiable.
	member func(ctx context.Context, db *sql.DB, dsn, name string) (p *proxy.Proxy, through string, err error)
	// endSessions terminates the database sessions of a process.
	endSessions func(ctx context.Context, s *site, name string) error
	// lockEffects blocks all writes to the effects table for the given time.
	lockEffects func(ctx context.Context, s *site, seconds float64) error
}

const defaultEngine = "postgres"

var engines = map[string]engine{
	defaultEngine: {
		dialect: dialect.Postgres,
		open:    func(dsn string) (*sql.DB, error) { return sql.Open("postgres", dsn) },
		schema:  []string{postgresSchema},
		orderID: `convert_from(payload, 'UTF8')::json->>'id'`,
		now:     `clock_timestamp()`,
		trigger: `CREATE FUNCTION %[1]s() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN %[4]s; RETURN NULL; END $$;
			CREATE TRIGGER %[1]s AFTER %[2]s FOR EACH ROW WHEN (%[3]s) EXECUTE FUNCTION %[1]s()`,
		insertOrder: `INSERT INTO orders ("key", n, id, process) VALUES ($1, $2, $3, $4) ON CONFLICT ("key", n) DO NOTHING`,
		database: func(server, name string) string {
			address, err := url.Parse(server)
			if err != nil {
				return server // unreachable: package services builds a valid URL
			}
			address.Path = "/" + name
			return address.String()
		},
		member: func(_ context.Context, _ *sql.DB, dsn, name string) (*proxy.Proxy, string, error) {
			address, err := url.Parse(dsn)
			if err != nil {
				return nil, "", err
			}

			query := address.Query()
			query.Set("application_name", name)
			query.Set("statement_timeout", strconv.FormatInt(statementTimeout.Milliseconds(), 10))
			address.RawQuery = query.Encode()

			return proxy.NewURL(address.String())
		},
		endSessions: func(ctx context.Context, s *site, name string) error {
			return s.execute(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '`+name+`'`)
		},
		lockEffects: func(ctx context.Context, s *site, seconds float64) error {
			return s.execute(ctx, fmt.Sprintf(`DO $$ BEGIN LOCK TABLE effects IN EXCLUSIVE MODE; PERFORM pg_sleep(%f); END $$`, seconds))
		},
	},
	"mariadb": {
		dialect:     dialect.MySQL,
		open:        mysqluow.Open,
		schema:      mysqlSchema,
		orderID:     `JSON_VALUE(CONVERT(payload USING utf8mb4), '$.id')`,
		now:         `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`,
		trigger:     `CREATE TRIGGER %s AFTER %s FOR EACH ROW IF %s THEN %s; END IF`,
		insertOrder: `INSERT IGNORE INTO orders ("key", n, id, process) VALUES ($1, $2, $3, $4)`,
		database: func(server, name string) string {
			return strings.TrimSuffix(server, "/") + "/" + name + "?parseTime=true&sql_mode=%27ANSI_QUOTES%27"
		},
		member: func(ctx context.Context, db *sql.DB, dsn, name string) (*proxy.Proxy, string, error) {
			for _, statement := range []string{`CREATE USER '` + name + `'@'%'`, `GRANT ALL ON *.* TO '` + name + `'@'%'`} {
				if _, err := db.ExecContext(ctx, statement); err != nil {
					return nil, "", err
				}
			}

			found := regexp.MustCompile(`^root@tcp\(([^)]+)\)(.*)$`).FindStringSubmatch(dsn)
			if found == nil {
				return nil, "", errors.New("the address of the server is not that of package services")
			}

			p, err := proxy.New(found[1])
			if err != nil {
				return nil, "", err
			}

			seconds := int(statementTimeout.Seconds()) // lock_wait_timeout accepts only whole seconds
			return p, fmt.Sprintf("%s@tcp(%s)%s&lock_wait_timeout=%d", name, p.Address(), found[2], seconds), nil
		},
		endSessions: func(ctx context.Context, s *site, name string) error {
			var ids []string
			err := each(context.WithoutCancel(ctx), s.db, `SELECT id FROM information_schema.processlist WHERE user = '`+name+`'`, func(scan func(...any) error) error {
				var id string
				defer func() { ids = append(ids, id) }()
				return scan(&id)
			})
			if err != nil {
				return nil // the server is down, so it has no sessions
			}

			for _, id := range ids {
				_, _ = s.db.ExecContext(ctx, `KILL `+id) // the session may have ended already
			}

			return nil
		},
		lockEffects: func(ctx context.Context, s *site, seconds float64) error {
			ctx = context.WithoutCancel(ctx)
			conn, err := s.db.Conn(ctx)
			if err != nil {
				return nil // the server is down, which also blocks writes
			}
			defer func() { _ = conn.Close() }()

			for _, statement := range []string{`LOCK TABLES effects READ`, fmt.Sprintf(`DO SLEEP(%f)`, seconds), `UNLOCK TABLES`} {
				if _, err := conn.ExecContext(ctx, statement); err != nil {
					return nil // the server is down
				}
			}

			return nil
		},
	},
}

var placeholder = regexp.MustCompile(`\$[0-9]+`)

// sql converts a statement's placeholders for this engine. They must appear in argument order.
func (e engine) sql(statement string) string {
	if e.dialect.Name == dialect.MySQL.Name {
		return placeholder.ReplaceAllLiteralString(statement, "?")
	}
	return statement
}

// list formats texts as an SQL list. It strips quotes and backslashes, which only a malformed message can contain.
func list(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = "'" + strings.NewReplacer("'", "", `\`, "").Replace(text) + "'"
	}
	return "(" + strings.Join(append(quoted, "''"), ", ") + ")"
}
