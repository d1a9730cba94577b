package inboxstore

import (
	"errors"
	"fmt"
	"maps"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// files lists the SQL files that the store loads from a dialect.
var files = []string{
	"inbox.sql", "batch.sql", "leased.sql", "fence.sql", "dead.sql", "retry.sql", "consumer.sql", "find.sql", "failures.sql", "edit.sql",
	"lifecycle.sql", "poll.sql",
}

// load merges the statements of a dialect's files into one set. It returns all problems joined in
// one error.
func load(d dialect.Dialect) (dialect.Queries, error) {
	all := dialect.Queries{}
	var errs []error
	for _, file := range files {
		queries, err := d.Load(file)
		if err != nil {
			errs = append(errs, fmt.Errorf("inboxstore: %w", err))
		}
		maps.Copy(all, queries)
	}
	return all, errors.Join(errs...)
}
