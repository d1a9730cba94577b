package operator

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// This file lists the inbox's failed messages, from three methods of the store:
//   - ListDead returns the dead messages.
//   - ListWaiting returns the stored messages that have failed and will be retried, and also those that wait after
//     a replay, a pause or an earlier message with their ordering key.
//   - Failing returns failure records. A record has no message number or payload, and is all that the inbox has of
//     a failed message that the broker will redeliver.

// inboxFilter returns the store's filter for the limit rows after a number.
func (p Page) inboxFilter(after int64, limit int) inboxstore.DeadFilter {
	f := p.Filter.forInboxStore()
	f.After = after
	f.Limit = limit
	return f
}

// DeadPage returns a page of the inbox's dead messages.
func (b *Box) DeadPage(ctx context.Context, p Page) ([]inboxstore.DeadRow, error) {
	seqOf := func(row inboxstore.DeadRow) int64 { return row.Seq }
	return fillPage(ctx, p, seqOf, func(after int64, limit int) ([]inboxstore.DeadRow, error) {
		return b.inbox.ListDead(ctx, p.inboxFilter(after, limit))
	})
}

// A WaitingRow is a row of Store.ListWaiting with the name of its state.
type WaitingRow struct {
	inboxstore.WaitingRow
	StateName string
}

func waitingSeq(row inboxstore.WaitingRow) int64 { return row.Seq }

// WaitingPage returns a page of the messages of Store.ListWaiting.
func (b *Box) WaitingPage(ctx context.Context, p Page) ([]WaitingRow, error) {
	rows, err := fillPage(ctx, p, waitingSeq, func(after int64, limit int) ([]inboxstore.WaitingRow, error) {
		return b.inbox.ListWaiting(ctx, p.inboxFilter(after, limit))
	})
	if err != nil {
		return nil, err
	}

	return b.nameWaitingStates(ctx, rows)
}

// nameWaitingStates adds the state to each row. The store's row does not show whether its message is running, blocked
// or paused.
func (b *Box) nameWaitingStates(ctx context.Context, rows []inboxstore.WaitingRow) ([]WaitingRow, error) {
	if len(rows) == 0 {
		return nil, nil
	}

	seqs := make([]int64, len(rows))
	for i, row := range rows {
		seqs[i] = row.Seq
	}

	found, err := readStored(ctx, b.stateStatements(), seqs)
	if err != nil {
		return nil, err
	}
	if err := b.states.SetPausedAndBlocked(ctx, found); err != nil {
		return nil, err
	}

	names := map[int64]string{}
	for _, f := range found {
		names[f.Seq] = f.StateName()
	}

	// A row that was deleted after the first query stays in the page, because a short page would end the list.
	named := make([]WaitingRow, len(rows))
	for i, row := range rows {
		named[i] = WaitingRow{WaitingRow: row, StateName: cmp.Or(names[row.Seq], "retrying")}
	}

	return named, nil
}

// Retrying is a page of the inbox's retrying messages.
type Retrying struct {
	Stored []WaitingRow
	// Unstored holds the failure records of messages that the broker will redeliver. They fill the room that Stored
	// leaves, and MoreUnstored reports whether there may be others.
	Unstored     []inboxstore.Failing
	MoreUnstored bool
}

// RetryingPage returns a page of the inbox's messages that have failed and will be delivered again.
func (b *Box) RetryingPage(ctx context.Context, p Page) (Retrying, error) {
	rows, err := fillPage(ctx, p, waitingSeq, func(after int64, limit int) ([]inboxstore.WaitingRow, error) {
		return b.listFailedWaiting(ctx, p.inboxFilter(after, limit))
	})
	if err != nil {
		return Retrying{}, err
	}

	stored, err := b.nameWaitingStates(ctx, rows)
	if err != nil {
		return Retrying{}, err
	}

	// Messages without a number follow the last stored message, so a full page omits them. A search or a tenant omits
	// them too, because a failure record has no payload, metadata or tenant to compare.
	room := p.Limit - len(rows)
	if room == 0 || p.Search != nil || p.Filter.Tenant != "" {
		return Retrying{Stored: stored}, nil
	}

	// Failure records have no numbers, so p.After does not apply. Read as many as the store allows, because the
	// records of stored messages are dropped.
	records, err := b.inbox.Failing(ctx, p.inboxFilter(0, inboxstore.MaxPage))
	if err != nil {
		return Retrying{}, err
	}

	unstored, err := b.withoutStored(ctx, records, rows)
	if err != nil {
		return Retrying{}, err
	}

	return Retrying{
		Stored:       stored,
		Unstored:     unstored[:min(len(unstored), room)],
		MoreUnstored: len(records) == inboxstore.MaxPage || len(unstored) > room,
	}, nil
}

// listFailedWaiting is like Store.ListWaiting, but omits the messages that have not failed, such as replayed, blocked
// and paused ones. The store cannot filter by attempts, so it reads pages until it has f.Limit rows.
func (b *Box) listFailedWaiting(ctx context.Context, f inboxstore.DeadFilter) (rows []inboxstore.WaitingRow, _ error) {
	limit := f.Limit
	f.Limit = inboxstore.MaxPage

	for {
		page, err := b.inbox.ListWaiting(ctx, f)
		if err != nil {
			return nil, err
		}

		for _, row := range page {
			f.After = row.Seq
			if row.Attempts > 0 {
				rows = append(rows, row)
			}
			if len(rows) == limit {
				return rows, nil
			}
		}

		if len(page) < f.Limit {
			return rows, nil
		}
	}
}

// withoutStored returns the failure records of the messages that the inbox does not store. A stored message has a
// failure record too, and must not be listed twice, so each record's message is looked up. The messages in listed are
// known to be stored, which saves their lookups.
func (b *Box) withoutStored(
	ctx context.Context,
	records []inboxstore.Failing,
	listed []inboxstore.WaitingRow,
) ([]inboxstore.Failing, error) {
	known := map[inbox.Lookup]bool{}
	for _, row := range listed {
		known[inbox.Lookup{Consumer: row.Consumer, MessageID: row.Envelope.Message.UUID}] = true
	}

	var unstored []inboxstore.Failing
	for _, record := range records {
		l := inbox.Lookup{Consumer: record.Consumer, MessageID: record.MessageID}
		if known[l] {
			continue
		}

		found, err := b.Find(ctx, l)
		if err != nil {
			return nil, err
		}

		// A finding with a number (Seq) is a stored row. Two kinds of rows are never delivered again, and do not count:
		// the original version of an edited message, and the row of a processed message (StateHandled).
		stored := slices.ContainsFunc(found, func(finding inbox.Finding) bool {
			return finding.Seq != 0 && finding.State != inbox.StateEdited && finding.State != inbox.StateHandled
		})
		if !stored {
			unstored = append(unstored, record)
		}
	}

	return unstored, nil
}

// FailingPage returns the inbox's most recent failure records. They have no numbers and no content, so p.After and
// p.Search do not apply. The store rejects a filter with a tenant.
func (b *Box) FailingPage(ctx context.Context, p Page) ([]inboxstore.Failing, error) {
	return b.inbox.Failing(ctx, p.inboxFilter(0, p.Limit))
}
