package optional

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Table is a table that a service can run without, at the cost of a feature such as pausing. Name is its default
// name, which the dialect's Rewrite maps to the configured one.
type Table struct {
	Name   string
	column string // a column for the statements of Check
}

// Tables returns the optional tables that a service uses, so that the caller can [Table.Check] them. The arguments
// report whether the service has an inbox, an outbox and recurring messages.
func Tables(inbox, outbox, recurring bool) []Table {
	tables := []Table{
		{Name: "inbox_schema_pauses", column: "box"},
		{Name: "inbox_schema_activity", column: "box"},
		{Name: "inbox_schema_attempts", column: "box"},
	}

	if inbox {
		tables = append(tables, Table{Name: "inbox_stored_marks", column: "seq"})
	}
	if outbox {
		tables = append(tables, Table{Name: "outbox_messages_marks", column: "seq"})
	}
	if recurring {
		tables = append(tables,
			Table{Name: "outbox_messages_schedules", column: "name"},
			Table{Name: "outbox_messages_recurring", column: "name"},
		)
	}

	return tables
}

// Check returns an error that matches [errors.ErrUnsupported] if the table is missing, or if the role
// cannot read and write it. EXPLAIN tests the privileges of a statement without running it.
func (t Table) Check(ctx context.Context, work *uow.UnitOfWork) error {
	// The check uses a separate transaction, because its expected errors would abort a transaction of the caller.
	err := work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		conn, err := backend.Of(work).StoreConn(ctx)
		if err != nil {
			return err
		}

		// Each statement tests one privilege. %[1]s is the table, and %[2]s is its column.
		for _, statement := range []string{
			"SELECT %[2]s FROM %[1]s WHERE false",
			"INSERT INTO %[1]s SELECT * FROM %[1]s WHERE false",
			"UPDATE %[1]s SET %[2]s = %[2]s WHERE %[2]s IS NULL",
			"DELETE FROM %[1]s WHERE %[2]s IS NULL",
		} {
			query := work.Dialect().Rewrite("EXPLAIN " + fmt.Sprintf(statement, t.Name, t.column))
			rows, err := conn.Query(ctx, query)
			if err != nil {
				return err
			}

			if err := sqlrows.Each(rows, func(sqlrows.Scan) error { return nil }); err != nil {
				return err
			}
		}

		return nil
	}, uow.Retry(sqlrun.MaxTxRetries))
	if err == nil {
		return nil
	}

	if dberror.IsPermissionDenied(err) || isMissingTable(work, err) {
		return unavailableError{error: err}
	}

	return err
}

// ThrottleTables returns the tables of package router/throttle.
func ThrottleTables() []Table {
	return []Table{
		{Name: "inbox_stored_throttles", column: "consumer"},
		{Name: "inbox_stored_rates", column: "tenant_id"},
	}
}
