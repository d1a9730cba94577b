package outboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file chooses the insert statement for a dialect, and builds its arguments. There are four variants. Payloads
// travel as one binary argument or as hexadecimal text, and each form has a cheaper statement for a single row. The
// order of the arguments is that of the statement's parameters in the dialect's outbox.sql or inbox_sqlqueue.sql.

// dedupStatements describes how a dialect appends rows.
type dedupStatements struct {
	encodeSingle         insertEncoder // for one row without a reserved sequence number
	encodeMany           insertEncoder
	hasConcurrentWriters bool   // makes insert sort the rows, and reserve sequence numbers for several chunks
	insertInboxRows      string // inserts an inbox queue's rows in inbox_messages, if they need a separate statement

	// deleteExpiredInboxRows names the statement that runs before duplicates are looked up. In an inbox queue, it
	// deletes the conflicting inbox rows whose lease has expired, so that the insert can succeed when it is repeated.
	// Like insertInboxRows, it is [sqlrun.NoStatement] if the dialect has no such statement.
	deleteExpiredInboxRows string
	canBuffer              bool // the messages of a shared transaction can be inserted together; see [sharedTxBuffer]
}

// chooseDedupStatements selects the statements that the dialect of db has.
func chooseDedupStatements(db *sqlrun.Runner, box storage.Box) dedupStatements {
	// "reserve_numbers" draws sequence numbers ahead of an insert. Of the built-in dialects, only those with concurrent
	// writers have it. A buffer also needs "read_last_number", which returns the number drawn last, and
	// "is_table_unmodified", which checks that the table is as the migrations created it.
	s := dedupStatements{
		encodeMany:             encodeBinaryInsert,
		hasConcurrentWriters:   db.Has("reserve_numbers"),
		insertInboxRows:        db.FirstAvailable("insert_accepted_inbox_rows"),
		deleteExpiredInboxRows: db.FirstAvailable("delete_expired_inbox_rows"),
		canBuffer:              box == storage.Outbox && db.Has("read_last_number", "reserve_numbers", "is_table_unmodified"),
	}

	if db.Has("append_hex") {
		s.encodeMany = encodeHexInsert
	}

	switch {
	case db.Has("append_one_hex"):
		s.encodeSingle = encodeSingleHexInsert
	case db.Has("append_one_binary"):
		s.encodeSingle = encodeSingleBinaryInsert
	default:
		s.encodeSingle = s.encodeMany
	}

	return s
}

// An insertEncoder returns the name and arguments of a statement that inserts rows. timeout limits the wait for
// another transaction that has inserted the same message. For an inbox queue, args end with the queue's name, which
// q.WithName appends, and then with the digest of a single row.
//
// The caller must pass payloads as an additional last argument. payloads is nil if args already contain them in
// hexadecimal.
type insertEncoder func(q *sqlqueue.Queue, timeout string, rows []wireRow) (statement string, args []any, payloads []byte, err error)

// encodeBinaryInsert encodes any number of rows as a JSON list, with their payloads concatenated in a separate
// argument.
func encodeBinaryInsert(q *sqlqueue.Queue, timeout string, rows []wireRow) (string, []any, []byte, error) {
	// joinPayloads sets the offsets that the JSON contains, so it must run first.
	payloads := joinPayloads(rows)
	return "append_binary", q.WithName(timeout, sqlrun.JSON(rows)), payloads, nil
}

// encodeSingleBinaryInsert encodes a single row as one argument per column, which saves the database from parsing JSON.
func encodeSingleBinaryInsert(q *sqlqueue.Queue, timeout string, rows []wireRow) (string, []any, []byte, error) {
	r := &rows[0]
	args := make([]any, 0, 14) // the 11 arguments below, the queue name, the digest and the payload
	args = append(args,
		timeout, r.Topic, r.ID, r.Tenant, r.Key, r.Ordering,
		r.Metadata, r.Type, r.Source, r.Occurred, r.Due,
	)
	return "append_one_binary", withDigest(q, q.WithName(args...), r), joinPayloads(rows), nil
}

// encodeHexInsert is like encodeBinaryInsert, but puts each payload into the JSON list, in hexadecimal.
func encodeHexInsert(q *sqlqueue.Queue, timeout string, rows []wireRow) (string, []any, []byte, error) {
	list, err := encodeHexList(rows)
	return "append_hex", q.WithName(timeout, list), nil, err
}

// encodeSingleHexInsert is like encodeSingleBinaryInsert, but passes the payload in hexadecimal, as the seventh
// argument.
func encodeSingleHexInsert(q *sqlqueue.Queue, timeout string, rows []wireRow) (string, []any, []byte, error) {
	r := &rows[0]
	args := q.WithName(
		timeout, r.Topic, r.ID, r.Tenant, r.Key, r.Ordering, encodeHex(r.payload),
		r.Metadata, r.Type, r.Source, r.Occurred, r.Due,
	)
	return "append_one_hex", withDigest(q, args, r), nil, nil
}

// withDigest appends the digest of r to the arguments for a single row, if q is an inbox queue.
func withDigest(q *sqlqueue.Queue, args []any, r *wireRow) []any {
	if q.IsOutbox() {
		return args
	}
	return append(args, r.Digest)
}
