package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A canceled or erased row has the state 'processed'. Its mark, a row in inbox_stored_marks,
// distinguishes it from a message that a handler has processed.
const recordProcessed = "processed"

// readMarks sets canceledAt and Erased in the marked rows.
func (rows facts) readMarks(ctx context.Context, tx optional.Tx) error {
	seqs, bySeq := []int64{}, map[int64]*fact{}
	for i, f := range rows {
		if f.state == recordProcessed {
			seqs, bySeq[f.Seq] = append(seqs, f.Seq), &rows[i]
		}
	}
	return tx.Each(ctx, "marks", []any{seqList(seqs...)}, func(marks uow.Rows) error {
		var seq, erased int64
		var canceled storage.Time
		if err := marks.Scan(&seq, &canceled, &erased); err != nil {
			return err
		}
		f := bySeq[seq]
		f.canceledAt, f.Erased = canceled.UTC(), erased == 1 && f.LastError == ""
		return nil
	})
}

// readMarksIfAvailable is like readMarks, but does nothing if the store cannot read marks.
func (s *Store) readMarksIfAvailable(ctx context.Context, rows facts) error {
	if !slices.ContainsFunc(rows, func(f fact) bool { return f.state == recordProcessed }) {
		return nil
	}
	return optional.IgnoreUnsupported(s.optional.cancel.Do(ctx, rows.readMarks))
}

// hideErased corrects the Accept results for duplicates of erased messages, and of canceled
// messages whose content is purged. The empty payload would otherwise be reported as a conflict.
func (s *Store) hideErased(ctx context.Context, results []outboxstore.Result) error {
	var rows facts
	for _, r := range results {
		if r.Conflict && len(r.Envelope.Message.Payload) == 0 {
			rows = append(rows, fact{state: recordProcessed, Finding: inbox.Finding{Seq: r.Seq}})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	err := s.readMarksIfAvailable(ctx, rows)
	erased := map[int64]bool{}
	for _, f := range rows {
		erased[f.Seq] = erased[f.Seq] || f.Erased || !f.canceledAt.IsZero()
	}
	for i, r := range results {
		if e := r.Envelope; erased[r.Seq] {
			results[i] = identityOnly(inbox.Key{MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey})
		}
	}
	return err
}
