package optional

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/conn/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Table is a table that a service can run without. Name is its default name.
type Table struct{ Name, column string }

// Tables returns the tables for a service with an inbox, an outbox or recurring messages.
func Tables(inbox, outbox, recurring bool) []Table {
	tables := []Table{{"inbox_schema_pauses", "box"}, {"inbox_schema_activity", "box"}, {"inbox_schema_attempts", "box"}}
	if inbox {
		tables = append(tables, Table{"inbox_stored_marks", "seq"})
	}
	if outbox {
		tables = append(tables, Table{"outbox_messages_marks", "seq"})
	}
	if recurring {
		tables = append(tables, Table{"outbox_messages_schedules", "name"}, Table{"outbox_messages_recurring", "name"})
	}

	return tables
}

// Check returns an error that matches [errors.ErrUnsupported] if the table is missing, or if the role
// cannot read and write it. EXPLAIN tests the privileges of a statement without running it.
func (t Table) Check(ctx context.Context, work *uow.UnitOfWork) error {
	err := work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		conn, err := work.StoreConn(ctx)
		if err != nil {
			return err
		}

		for _, statement := range []string{
			"SELECT %[2]s FROM %[1]s WHERE false",
			"INSERT INTO %[1]s SELECT * FROM %[1]s WHERE false",
			"UPDATE %[1]s SET %[2]s = %[2]s WHERE %[2]s IS NULL",
			"DELETE FROM %[1]s WHERE %[2]s IS NULL",
		} {
			rows, err := conn.Query(ctx, work.Dialect().Rewrite("EXPLAIN "+fmt.Sprintf(statement, t.Name, t.column)))
			if err == nil {
				err = sqlrows.Each(rows, func(sqlrows.Scan) error { return nil })
			}
			if err != nil {
				return err
			}
		}

		return nil
	}, uow.Retry(sqlrun.Retries))
	if err != nil && (Denied(err) || (&Feature{work: work}).missing(err)) {
		return unavailableError{err}
	}

	return err
}

// ThrottleTables returns the tables of package router/throttle.
func ThrottleTables() []Table {
	return []Table{{"inbox_stored_throttles", "consumer"}, {"inbox_stored_rates", "tenant_id"}}
}
