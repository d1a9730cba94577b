package outboxstore

import "github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"

// dedupStatements describes how a dialect appends rows.
type dedupStatements struct {
	insertOne  insertEncoder // for one row without a reserved sequence number
	insertMany insertEncoder
	concurrent bool   // the database has concurrent writers, and can reserve sequence numbers
	ledger     string // inserts the deduplication records, if they need a separate statement
	beforeFind string // precedes the statement find
	canBuffer  bool   // the messages of a shared transaction can be inserted together; see [sharedOutput]
}

// chooseDedupStatements prefers a hexadecimal statement to its binary variant, because a custom dialect
// may have added it to a built-in file.
func chooseDedupStatements(t *sqlTable) dedupStatements {
	s := dedupStatements{
		insertMany: insertBinary,
		concurrent: t.db.Has("reserve"),
		ledger:     t.db.Choose("ledger"),
		beforeFind: t.db.Choose("before_find"),
		canBuffer:  t.isOutbox() && t.db.Has("last_number", "reserve", "unmodified"),
	}

	if t.db.Has("append") {
		s.insertMany = insertHex
	}

	switch {
	case t.db.Has("append_one"):
		s.insertOne = insertOneHex
	case t.db.Has("append_one_binary"):
		s.insertOne = insertOneBinary
	default:
		s.insertOne = s.insertMany
	}

	return s
}

// An insertEncoder returns the name and arguments of a statement that inserts rows. timeout is the lock
// timeout. payloads is an additional last argument. It is nil if args contain the payloads in hexadecimal.
type insertEncoder func(t *sqlTable, timeout string, rows []wireRow) (statement string, args []any, payloads []byte, err error)

func insertBinary(t *sqlTable, timeout string, rows []wireRow) (string, []any, []byte, error) {
	payloads := joinPayloads(rows)
	return "append_binary", t.scoped(timeout, sqlrun.JSON(rows)), payloads, nil
}

func insertOneBinary(t *sqlTable, timeout string, rows []wireRow) (string, []any, []byte, error) {
	r := &rows[0]
	args := make([]any, 0, 13) // with room for the queue name and the payload
	args = append(args,
		timeout, r.Topic, r.ID, r.Tenant, r.Key, r.Ordering,
		r.Metadata, r.Type, r.Source, r.Occurred, r.Due,
	)
	return "append_one_binary", t.scoped(args...), joinPayloads(rows), nil
}

func insertHex(t *sqlTable, timeout string, rows []wireRow) (string, []any, []byte, error) {
	list, err := encodeHexList(rows)
	return "append", t.scoped(timeout, list), nil, err
}

func insertOneHex(t *sqlTable, timeout string, rows []wireRow) (string, []any, []byte, error) {
	r := &rows[0]
	args := t.scoped(
		timeout, r.Topic, r.ID, r.Tenant, r.Key, r.Ordering, encodeHex(r.payload),
		r.Metadata, r.Type, r.Source, r.Occurred, r.Due,
	)
	return "append_one", args, nil, nil
}
