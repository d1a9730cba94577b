package operator

import (
	"context"
	"math"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Find implements [inboxstore.Store.Find]. It first determines which messages the lookup selects, and then reads the
// rows of each. A lookup by ID also selects that ID's "reused-" rows. The last step adds why a message is not
// running: a pause, or an earlier message with its ordering key.
func (s *Operator) Find(ctx context.Context, l inbox.Lookup) (found []inbox.Finding, err error) {
	find := func(ctx context.Context) error {
		found = nil // InReadTx can retry this function, so drop the findings of a failed attempt
		var selected []facts.Ref

		if l.MessageID == "" {
			selected, err = s.findByIdempotencyKey(ctx, l)
		} else {
			// A "reused-" row holds another payload that arrived with this ID. The message itself is listed first.
			selected, err = s.facts.FindReused(ctx, l.Consumer, l.MessageID, facts.MaxReusedListed)
			selected = slices.Insert(selected, 0, facts.Ref{Consumer: l.Consumer, ID: l.MessageID})
		}
		if err != nil {
			return err
		}

		for _, message := range selected {
			// Read returns the rows of all consumers with this ID, and Findings keeps those of message.Consumer, or
			// all if that is empty.
			rows, err := s.facts.Read(ctx, message.ID)
			if err != nil {
				return err
			}

			findings := rows.Findings(message.Consumer)
			if err := s.setOutcomesOfFindings(ctx, findings, rows); err != nil {
				return err
			}
			found = append(found, findings...)
		}

		return s.states.SetPausedAndBlocked(ctx, found)
	}

	// Find normally reads in a separate transaction. It uses the transaction in ctx only if InSharedReadTx began it, as
	// the console does to combine several reads.
	if s.db.HasSharedReadTx(ctx) {
		err = find(ctx)
	} else {
		err = s.db.InReadTx(ctx, find)
	}
	if err != nil {
		return nil, inboxtx.Wrap("find", err)
	}

	return found, nil
}

// findByIdempotencyKey returns the messages that have the lookup's idempotency key. A message holds a key while it has
// an inbox row with it. Dead and retrying messages have no inbox row, so a second statement searches the stored rows
// for them.
func (s *Operator) findByIdempotencyKey(ctx context.Context, l inbox.Lookup) ([]facts.Ref, error) {
	// find_inbox_rows_by_key selects the inbox rows of all consumers that have the tenant and the key.
	currentHolders, err := sqlrun.All(ctx, s.db, "find_inbox_rows_by_key", []any{l.Tenant, l.IdempotencyKey}, scanHolder)
	if err != nil {
		return nil, err
	}

	// If the lookup's consumer has an inbox row with the key, its dead and retrying messages need no search.
	if slices.ContainsFunc(currentHolders, func(h facts.Ref) bool { return h.Consumer == l.Consumer }) {
		var noFormerHolders []facts.Ref
		return selectHolders(l, currentHolders, noFormerHolders), nil
	}

	// latest limits how many rows the search reads, and has no value for "unlimited".
	latest := l.Latest
	if latest == 0 {
		latest = math.MaxInt32
	}

	failed, err := s.records.FindFailedByKey(ctx, l.Tenant, l.IdempotencyKey, latest)
	if err != nil {
		return nil, err
	}

	formerHolders := make([]facts.Ref, len(failed))
	for i, key := range failed {
		formerHolders[i] = facts.Ref{Consumer: key.Consumer, ID: key.MessageID}
	}
	return selectHolders(l, currentHolders, formerHolders), nil
}

// scanHolder reads a row of the statement find_inbox_rows_by_key.
func scanHolder(scan sqlrun.Scan) (h facts.Ref, err error) {
	err = scan(&h.Consumer, &h.ID)
	return h, err
}

// selectHolders returns the messages that match a lookup by idempotency key. currentHolders lists messages whose inbox
// row has the key, and formerHolders lists dead or retrying messages with the key. A consumer's former holders are used
// only if it has no current holder.
func selectHolders(l inbox.Lookup, currentHolders, formerHolders []facts.Ref) (chosen []facts.Ref) {
	hasCurrentHolder := map[string]bool{}
	for _, h := range currentHolders {
		hasCurrentHolder[h.Consumer] = true
	}

	formerHolders = slices.DeleteFunc(formerHolders, func(h facts.Ref) bool { return hasCurrentHolder[h.Consumer] })
	for _, h := range slices.Concat(currentHolders, formerHolders) {
		// Dead hooks are deduplicated under separate consumer names. Those are listed only if the lookup names one.
		selected := l.Consumer == h.Consumer || (l.Consumer == "" && !rowformat.IsDeadHookConsumer(h.Consumer))
		if selected && !slices.Contains(chosen, h) {
			chosen = append(chosen, h)
		}
	}

	return chosen
}
