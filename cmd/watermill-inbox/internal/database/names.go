package database

// This file lists the consumers and topics that have rows, so that commands can warn about a mistyped name.

import (
	"context"
	"database/sql"
	"errors"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// maxNames limits the queries that list the names in one table.
const maxNames = 500

// nameIndex is an index whose first column starts with a consumer or topic. table is the default name, which
// Dialect.Rewrite replaces with the configured one.
type nameIndex struct {
	table, column string
	prefix        string // precedes the name in the column
}

// Consumers returns consumers that have rows in the inbox. The list has duplicates, and omits names if a table has
// more than maxNames. wanted is the name or prefix that the caller looks for: if a consumer starts with it, the list
// includes the first such consumer despite that limit.
func (db *DB) Consumers(ctx context.Context, wanted string) ([]string, error) {
	return db.distinctNames(ctx, wanted,
		nameIndex{table: "inbox_messages", column: "consumer"},
		nameIndex{table: "inbox_stored", column: "consumer"},
		nameIndex{table: "inbox_failures", column: "consumer"},
	)
}

// Topics is like [DB.Consumers] for the topics of the outbox.
func (db *DB) Topics(ctx context.Context, wanted string) ([]string, error) {
	// On MySQL, the message table has no index on the topic. The table that keeps IDs unique has one: its key for a
	// message ID consists of "i", the topic, a zero byte and the ID.
	if db.Dialect.Name == dialect.MySQL.Name {
		return db.distinctNames(ctx, wanted, nameIndex{table: "outbox_messages_ids", column: "identity", prefix: "i"})
	}
	return db.distinctNames(ctx, wanted, nameIndex{table: "outbox_messages", column: "topic"})
}

// distinctNames returns the consumers or topics in indexes; see [DB.Consumers] for wanted. It skips from one name to
// the next in each index, so its cost does not depend on the number of messages.
func (db *DB) distinctNames(ctx context.Context, wanted string, indexes ...nameIndex) (names []string, err error) {
	// The column also holds internal names. A retry queue and the original version of an edited message use their
	// owner's name with a suffix, so add lists the owner instead. It omits the names under which dead hooks are
	// recorded.
	add := func(name string) {
		if name != "" && !rowformat.IsDeadHookConsumer(name) {
			owner, _ := rowformat.OriginalOwner(rowformat.Consumer(name))
			names = append(names, owner)
		}
	}

	for _, index := range indexes {
		// Look up wanted separately, because the loop below may reach maxNames first.
		nearest, err := db.firstName(ctx, index, wanted)
		if err != nil {
			return nil, err
		}
		add(nearest)

		name := ""
		for range maxNames {
			// Appending the byte 0x01 gives the lowest text that sorts after this name, and on MySQL also after all
			// its keys, which continue with a zero byte. One query thus skips all rows of the name.
			name, err = db.firstName(ctx, index, name+"\x01")
			if err != nil {
				return nil, err
			}
			if name == "" {
				break
			}
			add(name)
		}
	}

	return names, nil
}

// firstName returns the first name in index that does not sort before from, or "".
func (db *DB) firstName(ctx context.Context, index nameIndex, from string) (string, error) {
	placeholder := "$1"
	if db.Dialect.Name == dialect.MySQL.Name {
		placeholder = "?"
	}

	query := "SELECT " + index.column + " FROM " + index.table +
		" WHERE " + index.column + " >= " + placeholder + " ORDER BY 1 LIMIT 1"

	var value string
	err := db.QueryRowContext(ctx, db.Dialect.Rewrite(query), index.prefix+from).Scan(&value)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", err
	}

	// A value without the prefix lies beyond the names, as MySQL's entries for idempotency keys do.
	value, ok := strings.CutPrefix(value, index.prefix)
	if !ok {
		return "", nil
	}

	name, _, _ := strings.Cut(value, "\x00") // on MySQL, the message ID follows the topic
	return name, nil
}
