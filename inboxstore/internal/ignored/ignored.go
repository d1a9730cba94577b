package ignored

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/intake"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Messages reads the history of ignored messages, and deletes their rows.
type Messages struct {
	db      *sqlrun.Runner
	intakes *intake.Rows
}

// New returns [Messages] that load their statements from files.
func New(files *sqlrun.Loader, intakes *intake.Rows) *Messages {
	db := files.Load("inbox_ignored.sql")
	return &Messages{db: db, intakes: intakes}
}

// ReadHistory returns what the failure count and the stored rows with the ID of key say about its message.
func (s *Messages) ReadHistory(ctx context.Context, key inbox.Key) (delivery.History, error) {
	var histories []delivery.History
	read := func(ctx context.Context) (err error) {
		histories, err = s.queryHistories(ctx, "read_history", []inbox.Key{key})
		return err
	}

	// The handler's transaction may hold the pool's only connection.
	var err error
	if sqlrun.InTransaction(ctx, s.db.Work()) {
		err = read(ctx)
	} else {
		err = s.db.InReadTx(ctx, read)
	}
	if err != nil {
		return delivery.History{}, inboxtx.Wrap("read earlier failures", err)
	}

	return histories[0], nil
}

// Drop undoes TryBegin for messages of one consumer, in the transaction of ctx, and returns the history of each. It
// restores the planner settings only if anyHandlerRan is set, because the commit can then run the application's triggers.
func (s *Messages) Drop(ctx context.Context, keys []inbox.Key, anyHandlerRan bool) ([]delivery.History, error) {
	withoutScans := s.db.WithoutScans
	if anyHandlerRan {
		withoutScans = s.db.WithoutScansThenRestore
	}

	var histories []delivery.History
	err := withoutScans(func(ctx context.Context) (err error) {
		histories, err = s.dropIgnored(ctx, keys)
		if err != nil {
			return err
		}
		return s.deleteIntakeRows(ctx, keys)
	})(ctx)
	return histories, inboxtx.Wrap("delete ignored messages", err)
}

// dropIgnored deletes the inbox rows of keys, and the stored rows of those that Accept stored.
func (s *Messages) dropIgnored(ctx context.Context, keys []inbox.Key) ([]delivery.History, error) {
	if s.db.Has("drop_ignored") {
		return s.queryHistories(ctx, "drop_ignored", keys)
	}

	// SQLite needs a statement for each table.
	args := s.ignoredArgs(keys)
	for _, statement := range []string{"delete_ignored_inbox_rows", "delete_ignored_stored_rows"} {
		if _, err := s.db.Exec(ctx, statement, args...); err != nil {
			return nil, err
		}
	}
	return s.queryHistories(ctx, "read_history", keys)
}

// deleteIntakeRows deletes the inbox rows that the accepted messages among keys have in their intakes, which would
// skip a resend.
func (s *Messages) deleteIntakeRows(ctx context.Context, keys []inbox.Key) error {
	for _, key := range keys {
		claim := rowclaim.Accepted(s.db.Work(), key)
		if claim == nil {
			continue
		}

		if err := s.intakes.DeleteInboxRow(ctx, claim.Stored.Intake); err != nil {
			return err
		}
	}
	return nil
}

// queryHistories runs a statement with the results of read_history, and returns the history of each key.
func (s *Messages) queryHistories(ctx context.Context, statement string, keys []inbox.Key) ([]delivery.History, error) {
	entries := make([][]historyEntry, len(keys))

	err := s.db.Each(ctx, statement, s.ignoredArgs(keys), func(scan sqlrun.Scan) error {
		var (
			position int
			entry    historyEntry
			queue    string
			digest   sql.NullInt64
			payload  []byte
			metadata *string
		)
		if err := scan(&position, &entry.mustRun, &entry.state, &queue, &entry.key.Tenant, &digest, &payload, &metadata); err != nil {
			return err
		}

		slot := position - 1
		if entry.state != failureCounted {
			entry.key.MessageID = keys[slot].MessageID
			entry.key.Digest = digest.Int64
		}

		if metadata != nil { // an earlier release has stored the row without a digest
			msg, origin := rowformat.Parse(queue, entry.key.MessageID, payload, *metadata)
			entry.key = ident.Copy{Origin: origin, Key: entry.key, Message: msg}.KeyWithDigest()
		}

		entries[slot] = append(entries[slot], entry)
		return nil
	})
	if err != nil {
		return nil, err
	}

	histories := make([]delivery.History, len(keys))
	for i, key := range keys {
		histories[i] = historyOf(key, entries[i])
	}
	return histories, nil
}

// ignoredArgs returns the arguments of the statements in inbox_ignored.sql. keys must not be empty.
func (s *Messages) ignoredArgs(keys []inbox.Key) []any {
	type wireMessage struct {
		ID  string `json:"id"`
		Seq int64  `json:"seq"`
	}

	messages := make([]wireMessage, len(keys))
	for i, key := range keys {
		messages[i].ID = key.MessageID
		if claim := rowclaim.Accepted(s.db.Work(), key); claim != nil {
			messages[i].Seq = claim.Lease.Seq
		}
	}

	return []any{keys[0].Consumer, sqlrun.JSON(messages)}
}

// historyEntry is a failure count, or an unfinished or dead row, that has the ID of an ignored message.
type historyEntry struct {
	state   string    // of the row, or failureCounted
	key     inbox.Key // empty for a failure count, which has no tenant or digest
	mustRun bool
}

// failureCounted is the state of a failure count in the results of read_history.
const failureCounted = "counted"

// historyOf returns the history of the message with key, given the entries that have its ID.
func historyOf(key inbox.Key, entries []historyEntry) (history delivery.History) {
	var count *historyEntry
	countIsOthers := false

	for _, entry := range entries {
		switch {
		case entry.state == failureCounted:
			count = &entry
		case matchesWithoutKey(entry.key, key):
			history.MustRun = history.MustRun || entry.mustRun
		case entry.state != record.Dead: // a dead message has no count
			countIsOthers = true
		}
	}

	if count != nil && !countIsOthers {
		history.HasCount = true
		history.MustRun = history.MustRun || count.mustRun
	}
	return history
}

// matchesWithoutKey reports whether two messages are duplicates apart from their idempotency keys. Events of different
// types can share a key, and the death of an ignored one would replace the row of the event that has failed.
func matchesWithoutKey(stored, ignored inbox.Key) bool {
	stored.IdempotencyKey = ""
	return knownid.Judge(knownid.Earlier{Key: stored}, ignored) == knownid.Duplicate
}
