package schema

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// CheckErasure returns [Problems] if a table or privilege is missing that an erasure in box can need. It changes
// nothing. Unlike [Check], it runs in the transaction of ctx if there is one, so it needs no second connection.
//
// It does not check the throttle's tables, which are optional.
func CheckErasure(ctx context.Context, work *uow.UnitOfWork, box storage.Box) error {
	db := sqlrun.New(work, "schema.sql")
	tables := erasureTables(work.Dialect(), box)

	var c catalog
	err := work.Do(ctx, func(ctx context.Context) (err error) {
		c, err = inspect(ctx, db, tables)
		return err
	}, uow.Retry(sqlrun.MaxTxRetries))
	if err != nil {
		return err
	}

	problems := slices.Concat(c.missingTables(tables), c.missingPrivileges(work.Dialect(), tables))
	if len(problems) > 0 {
		return problems
	}
	return nil
}

// erasureTables returns the tables that an erasure in box uses.
func erasureTables(d dialect.Dialect, box storage.Box) (tables []table) {
	names := d.Names()
	privileges := map[string][]string{
		names.Inbox:                 readWrite,
		names.Stored:                readWrite,
		names.Stored + "_numbers":   {"SELECT", "INSERT"},
		names.Failures:              readWrite,
		names.Outbox:                {"SELECT", "UPDATE"},
		names.Outbox + "_ids":       readOnly,
		names.Version + "_attempts": {"SELECT", "DELETE"},
	}

	ofRouter := Needs{Inbox: box == storage.Inbox, Outbox: box == storage.Outbox, Access: Serve}
	for _, t := range ofRouter.tables(d) {
		t.privileges = privileges[t.name]
		if len(t.privileges) > 0 {
			tables = append(tables, t)
		}
	}

	return tables
}
