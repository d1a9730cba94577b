package queuetest

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/queueapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Queue is an outbox or an [InboxQueue], for the tests that cover both.
type Queue interface {
	outboxstore.Source
	Stats(ctx context.Context) (outboxstore.Stats, error)
	Append(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
	AppendOwn(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
}

// InboxQueue lets a test claim and change the rows of an inbox queue as a subscriber would, but with the methods and
// types of an outbox. It reports lost leases in a [*queue.LostLeasesError].
type InboxQueue struct {
	storeapi.OutboxHandle
	Protocol
	nested // an outbox, which supplies UnitOfWork, Validate and the unexported methods of a Source

	db       *sqlrun.Runner
	rows     *sqlqueue.Queue
	appender queueapi.Appender
}

// Inbox returns the named queue. Each result has separate cursors.
func Inbox(work *uow.UnitOfWork, name string) *InboxQueue {
	table := sqlqueue.NewInboxTable(work)
	q := &InboxQueue{
		nested:   nested{outboxstore.New(work)},
		db:       table.Runner(),
		rows:     table.Queue(name),
		appender: queueapi.NewAppender(table),
	}
	q.OutboxHandle = storeapi.Outbox{OutboxProtocol: inboxProtocol{q.rows}}.Handle()
	q.Protocol = Of(q)
	return q
}

// Claim is like [outboxstore.Store.Claim].
func (q *InboxQueue) Claim(ctx context.Context, r outboxstore.ClaimRequest) (claimed []outboxstore.Claimed, err error) {
	rows, err := q.rows.Claim(ctx, queue.ClaimRequest{
		Owner:    r.Owner,
		Limit:    r.Limit,
		PerKey:   r.PerKey,
		MaxBytes: r.MaxBytes,
		Lease:    r.Lease,
		Options:  backend.Of(r),
	})

	for _, row := range rows {
		claimed = append(claimed, outboxstore.Claimed{
			Lease:      row.Lease,
			Envelope:   queueapi.EnvelopeOfRow(row.Envelope),
			Attempt:    row.Attempt,
			Rejections: row.Rejections,
			Until:      row.Until,
			Fault:      row.Fault,
		})
	}

	return claimed, err
}

// Release is like [outboxstore.Store.Release].
func (q *InboxQueue) Release(ctx context.Context, releases []outboxstore.Release) (int, error) {
	list := make([]queue.Release, len(releases))
	for i, r := range releases {
		list[i] = queue.Release{Lease: r.Lease, Delay: r.Delay, Options: backend.Of(r)}
	}
	return q.rows.Release(ctx, list)
}

// Complete fails, because only the inbox store can finish a message.
func (q *InboxQueue) Complete(context.Context, []outboxstore.Lease, bool) (int, error) {
	return 0, errors.ErrUnsupported
}

// Stats is like [outboxstore.Store.Stats].
func (q *InboxQueue) Stats(ctx context.Context) (outboxstore.Stats, error) {
	stats, err := q.rows.Stats(ctx, outboxstore.StatsLimit)
	return outboxstore.Stats(stats), err
}

// Append is like [outboxstore.Store.Append], but reports conflicts only in its results.
func (q *InboxQueue) Append(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error) {
	return q.appender.Insert(ctx, q.rows, envelopes)
}

// AppendOwn is like Append, in a new transaction.
func (q *InboxQueue) AppendOwn(ctx context.Context, envelopes ...outboxstore.Envelope) (results []outboxstore.Result, err error) {
	err = q.db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
		results, err = q.Append(ctx, envelopes...)
		return err
	})
	return results, err
}

// AppendTx is like Append, in the caller's transaction.
func (q *InboxQueue) AppendTx(ctx context.Context, tx any, envelopes ...outboxstore.Envelope) (results []outboxstore.Result, err error) {
	err = q.UnitOfWork().Join(ctx, tx, func(ctx context.Context) error {
		results, err = q.Append(ctx, envelopes...)
		return err
	})
	return results, err
}

// inboxProtocol adds the operations that only an outbox has.
type inboxProtocol struct{ *sqlqueue.Queue }

func (inboxProtocol) ExamineKeys([]string) {}

func (inboxProtocol) Collect(context.Context) (context.Context, storeapi.Collected) {
	panic("an inbox queue has no publisher")
}
