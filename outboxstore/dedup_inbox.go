package outboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// inboxAppender inserts accepted messages into the inbox's queues. It is in this package because the inbox's API takes an
// [Envelope], and shares its rules with the outbox: the limits, delays, inherited tenants, duplicates and conflicts.
// Package queueapi documents the methods.
type inboxAppender struct {
	table sqlTable
	sql   dedupStatements
}

func newInboxAppender(stored *sqlqueue.InboxTable, opts []Option) *inboxAppender {
	limits := defaultLimits.with(opts)
	limits.packageName = "inboxstore"

	db := stored.Runner()
	return &inboxAppender{table: newSQLTable(db, storage.Inbox, limits), sql: chooseDedupStatements(db, storage.Inbox)}
}

func (a *inboxAppender) Validate() error { return a.table.validate() }

func (a *inboxAppender) CheckEnvelopes(envelopes []Envelope) error {
	return a.table.checkEnvelopes(envelopes)
}

func (a *inboxAppender) Insert(ctx context.Context, q *sqlqueue.Queue, envelopes []Envelope) ([]Result, error) {
	return a.dedupOf(q).append(ctx, envelopes)
}

func (a *inboxAppender) LookUp(ctx context.Context, q *sqlqueue.Queue, e Envelope) (Result, error) {
	return a.dedupOf(q).lookUp(ctx, e)
}

func (a *inboxAppender) dedupOf(q *sqlqueue.Queue) *sqlDedup {
	return &sqlDedup{db: a.table.db, sql: a.sql, table: &a.table, queue: q}
}
