package outboxstore

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file serves an erasure that covers both stores. If a service consumes its own outbox messages, the inbox can
// hold copies of them, which must be erased too. A source describes the outbox messages with one ID: their topics and
// payloads. The inbox compares its rows with the sources, because the ID alone could belong to an unrelated message.
//
// Nothing here changes the database. The sources must be read before the outbox is erased, which removes the payloads.

// readSources adds the messages that e selects to sources, a map by message ID. [New] exposes it to package erasure.
func (s *Store) readSources(ctx context.Context, e inbox.Erasure, sources erasure.Sources) error {
	if err := errors.Join(e.Validate(), s.Validate()); err != nil {
		return err
	}

	// callerCtx stays unset, because it serves only to change rows that the caller's transaction has locked.
	x := &eraser{operator: &s.operator, Erasure: e}
	err := x.readSources(ctx, sources)
	return wrap("erase", err)
}

// readSources adds a source to sources for each message ID that the erasure selects. It leaves the entries that sources
// already has unchanged, and does not read their rows again.
func (x *eraser) readSources(ctx context.Context, sources erasure.Sources) error {
	rows, err := x.candidates(ctx)
	if err != nil {
		return err
	}

	alreadyRead := func(r erasableRow) bool { return sources[r.id] != nil }
	rows = slices.DeleteFunc(rows, alreadyRead)

	for batch := range slices.Chunk(rows, eraseBatchRows) {
		err := x.operator.eraseSQL.Do(ctx, func(ctx context.Context) error {
			return x.addSources(ctx, sources, batch)
		}, uow.ReadOnly())
		if err != nil {
			return err
		}
	}

	return nil
}

// candidates returns the rows that the erasure may select: those with its message ID or, without one, those of its
// tenant. addSources applies the erasure's remaining conditions.
func (x *eraser) candidates(ctx context.Context) ([]erasableRow, error) {
	if x.MessageID != "" {
		return x.candidatesByID(ctx, x.MessageID)
	}
	return x.candidatesByTenant(ctx)
}

// addSources adds the candidates that the erasure selects to sources. It runs two statements on all candidates: "read_rows"
// returns the columns that decide the selection, and "read_payloads" returns the payloads. An erased row has no payload
// left, so it only sets its source's Erased flag.
func (x *eraser) addSources(ctx context.Context, sources erasure.Sources, candidates []erasableRow) error {
	list := sqlrun.JSON(seqsOf(candidates))
	intact := map[int64]erasableRow{} // the selected rows that still have their payloads, by sequence number

	rows, err := sqlrun.All(ctx, x.operator.eraseSQL, "read_rows", []any{list}, scanErasableRow)
	if err != nil {
		return err
	}

	for _, r := range rows {
		// selectedBy skips erased rows. A row that an earlier call has erased can still have copies in the inbox, so it
		// must become a source too.
		erased := r.erased
		r.erased = false
		if !r.selectedBy(x.Erasure) {
			continue
		}

		if sources[r.id] == nil {
			sources[r.id] = x.newSource(r.id)
		}
		if r.isEditOriginal { // the saved original of an edited message has a suffix on its topic
			r.topic, _ = rowformat.OriginalOwner(r.topic)
		}

		if erased {
			sources[r.id].Erased = true
		} else {
			intact[r.seq] = r
		}
	}

	return x.operator.eraseSQL.Each(ctx, "read_payloads", []any{list}, func(scan sqlrun.Scan) error {
		var seq int64
		var payload []byte
		if err := scan(&seq, &payload); err != nil {
			return err
		}

		if r, ok := intact[seq]; ok {
			sources[r.id].Add(r.topic, payload)
		}
		return nil
	})
}

// newSource returns an empty source for a message ID. The source can check later whether another
// tenant has a message with that ID.
func (x *eraser) newSource(id string) *erasure.Source {
	return erasure.NewSource(id, func(ctx context.Context) (bool, error) {
		found, err := x.operator.findRows(ctx, inbox.Lookup{MessageID: id})
		if err != nil {
			return false, err
		}

		ofOtherTenant := func(f inbox.Finding) bool { return f.Tenant != x.Tenant }
		return slices.ContainsFunc(found, ofOtherTenant), nil
	})
}
