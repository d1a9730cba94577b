package ordering

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Keeper keeps a broker's messages behind the stored messages with the same ordering key. It
// implements [delivery.OrderingLookup].
type Keeper struct {
	db        *sqlrun.Runner
	records   *record.Table
	dedup     *dedup.Table
	retries   *retries.Transitions
	listeners *wakeup.Listeners
	lookups   lookupGroups
}

// New returns a [Keeper] that loads its statements from files.
func New(files *sqlrun.Loader, records *record.Table, dedup *dedup.Table, retries *retries.Transitions, listeners *wakeup.Listeners) *Keeper {
	db := files.Load("inbox_ordering.sql")
	return &Keeper{db: db, records: records, dedup: dedup, retries: retries, listeners: listeners}
}

// Behind implements storeapi.Failures.Behind. It first checks without a transaction whether anything can block the
// message.
func (s *Keeper) Behind(ctx context.Context, p delivery.Postponed, details delivery.Details) (kept, hasCopy bool, err error) {
	// A message that an inbox subscriber delivers was already claimed in order.
	if rowclaim.OfMessage(ctx, p.Key) != nil {
		return false, false, nil
	}

	opts := record.NewOptions(ctx, details)
	queueing := opts.Queueing

	head, unaffected, err := s.findLaneShared(ctx, &p, &opts.Details)
	if err != nil {
		return false, false, inboxtx.Wrap("check the ordering key", err)
	}

	// The usual case ends here, after one round trip: nothing is ahead of the message. Three options can have the
	// inbox keep a message even then, and need the transaction below unless the shared query has ruled them out.
	mayKeepUnblocked := queueing.AlwaysStore || queueing.AckIfStored || queueing.AckIfStoredUnchanged
	if unaffected || (head == "" && !mayKeepUnblocked) {
		return false, false, nil
	}

	r := record.New(p, opts)
	err = inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) (err error) {
		kept, hasCopy, err = s.storeIfBlocked(ctx, r, queueing, escape)
		return err
	})
	if err != nil {
		return false, false, inboxtx.Wrap("check the ordering key", err)
	}

	s.listeners.NoteKeyedRetry(p.Key.Consumer)

	// The head may have finished while the new message was being stored. Its wakeup then came before the new row was
	// visible, and that row would wait for the next poll. So wake the subscribers if the head has changed or cannot be
	// read. With AlwaysStore, there may be no earlier message whose end would wake them.
	currentHead, known := s.peekHead(ctx, p)
	headMayHaveChanged := !known || currentHead != head
	if headMayHaveChanged || queueing.AlwaysStore {
		s.listeners.WakeUnblocked(p.Key.Consumer)
	}

	return kept, hasCopy, nil
}

// storeIfBlocked decides, in the transaction of ctx, whether r must wait for an earlier message with its ordering key.
// If so, it stores r in the retry queue. It has the results of [Keeper.Behind]. It also deletes the retries of processed
// messages that it finds at the head.
func (s *Keeper) storeIfBlocked(
	ctx context.Context,
	r *record.Record,
	queueing delivery.BehindOptions,
	escape inboxtx.Escape,
) (kept, hasCopy bool, err error) {
	// With AckIfStored or AckIfStoredUnchanged, the delivery is acked if the inbox already stores this message as
	// retrying or dead. AckIfStoredUnchanged also requires the same content.
	if queueing.AckIfStored || queueing.AckIfStoredUnchanged {
		known, err := s.records.ReadRetryingOrDead(ctx, r)
		if err != nil {
			return false, false, err
		}
		if queueing.AckIfStored && known != nil && r.Duplicates(known) {
			return true, false, nil
		}
		if r.IsSkippableRedelivery(known, queueing) {
			err := r.RequireSafeToAck(known)
			return err == nil, false, err
		}
	}

	head, err := s.pruneAndFindHead(ctx, r)
	if err != nil {
		return false, false, err
	}
	if head == "" && !queueing.AlwaysStore { // nothing blocks the message
		return false, false, nil
	}

	return s.retries.StoreBehind(ctx, r, head, queueing, escape)
}

// pruneAndFindHead returns the ID of the first unprocessed message with the ordering key of r, or "". It
// deletes any earlier retries whose messages are already processed.
func (s *Keeper) pruneAndFindHead(ctx context.Context, r *record.Record) (id string, err error) {
	lastDeleted := ""
	for {
		// find_key_head returns the ID of the first unfinished row with the ordering key, in either of the consumer's
		// queues. That row can be the retry of a message that a redelivery has processed.
		found, err := s.db.Row(ctx, "find_key_head", []any{r.Queue, r.OrderingKey}, &id)
		if err != nil {
			return "", err
		}
		if !found {
			return "", nil
		}

		processed, err := s.isRetryOfProcessed(ctx, r.Key.Consumer, id)
		if err != nil {
			return id, err
		}

		// id equals lastDeleted if the delete below has not removed the row. Repeating that delete would never end.
		if !processed || id == lastDeleted {
			return id, nil
		}

		if _, err := s.records.DeleteInQueue(ctx, r.Queue, id); err != nil {
			return "", err
		}
		lastDeleted = id
	}
}

// isRetryOfProcessed reports whether the retry queue has no row with the ID that must still be delivered, because that
// message is processed.
func (s *Keeper) isRetryOfProcessed(ctx context.Context, consumer, id string) (bool, error) {
	original, err := s.dedup.Find(ctx, inbox.Key{Consumer: consumer, MessageID: id})
	if original.State != dedup.Processed {
		return false, err
	}

	retry, err := s.records.ReadInQueue(ctx, rowformat.RetryQueue(consumer), id)
	if err != nil {
		return false, err
	}
	return retry == nil || retry.DuplicatesInboxRow(original.Key), nil
}

// peekHead returns the ID of the first unfinished message of an ordering key, or "", without using
// a transaction. known is false if the query fails or the driver does not support it.
func (s *Keeper) peekHead(ctx context.Context, p delivery.Postponed) (id string, known bool) {
	_, err := s.db.RowWithoutTx(ctx, "find_key_head", []any{rowformat.RetryQueue(p.Key.Consumer), p.OrderingKey}, &id)
	return id, err == nil
}

// Retire deletes the retry of a message that a redelivery has processed. It wakes the subscribers, because the
// next message with that ordering key can now run.
func (s *Keeper) Retire(ctx context.Context, key inbox.Key) error {
	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		return s.retries.DeleteRetry(ctx, &record.Record{Key: key})
	})
	if err != nil {
		return inboxtx.Wrap("delete retry", err)
	}

	s.listeners.WakeUnblocked(key.Consumer)
	return nil
}
