package outboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Erasure.FinishedOnly. A spared message is left whole: its row, its originals and its attempts.
//
// Every read of the candidates looks for messages to spare, including the read under the rows' locks. A message that is
// republished during the erasure is therefore not canceled. A message that finishes during the erasure stays spared,
// so that the result lists everything that remains.

// findSpared reads all candidates before any is erased, because an original can be in an earlier batch than its message.
func (x *eraser) findSpared(ctx context.Context, candidates []erasableRow) error {
	for batch := range slices.Chunk(candidates, eraseBatchRows) {
		err := x.operator.eraseSQL.Do(ctx, func(ctx context.Context) error {
			_, _, err := x.readCandidates(ctx, batch)
			return err
		}, uow.ReadOnly())
		if err != nil {
			return err
		}
	}

	return nil
}

// spareUnfinished records the messages to spare among the selected rows, and adds each to x.result once. These are the
// unfinished and dead messages, and the sources whose copies the inbox has spared.
func (x *eraser) spareUnfinished(selected []erasableRow) {
	for _, r := range selected {
		if r.isEditOriginal || x.isSpared(r) {
			continue
		}
		if r.isFinished() && !x.sources[r.id].IsRetained() {
			continue
		}

		x.spared[r.id] = append(x.spared[r.id], r.topic)
		x.result.Spared++
		x.result.Unfinished = append(x.result.Unfinished, r.listEntry())
	}
}

// isSpared reports whether the row holds a spared message, or an original of one.
func (x *eraser) isSpared(r erasableRow) bool {
	return slices.ContainsFunc(x.spared[r.id], r.matchesTopic)
}

// sparedIDs returns the IDs of the topic's spared messages. The result is never nil, so that it encodes as a JSON array.
func (x *eraser) sparedIDs(topic string) []string {
	ids := []string{}
	for id, topics := range x.spared {
		if slices.Contains(topics, topic) {
			ids = append(ids, id)
		}
	}
	return ids
}
