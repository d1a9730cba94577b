package inboxstore

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Lookup selects the message that [Store.Find] searches for.
type Lookup = inbox.Lookup

// Find returns the state of a message, with a finding for each consumer that has a record of it.
// The saved original of an edited message is an additional finding. The result is empty if there is
// no record. Changes made by uncommitted transactions are not visible.
//
// A dead or retrying message whose ID a different message has taken is an additional finding too. It follows
// the finding of that other message.
//
// If another payload arrives with an ID that is already in use, it can be stored as a dead message under a generated ID
// that starts with "reused-". A lookup by message ID also lists these rows, up to 100 for each consumer. They follow
// the message's own findings, and their [inbox.Finding.MessageID] is the row's ID. Releases with row format 3 generated
// IDs that do not reveal the original ID. Find reports their rows only if the message ID is the UUID, and only among a
// consumer's first 1,000 "reused-" rows, ordered by ID.
//
// A lookup by idempotency key returns, for each consumer, the processed, accepted or leased message
// that has the key. If a consumer has none, Find searches its dead and retrying messages instead;
// [inbox.Lookup.Latest] limits how many it scans.
func (s *Store) Find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), s.Validate()); err != nil {
		return nil, err
	}
	return s.operator.findMessage(ctx, l)
}

// findMessage implements [Store.Find]. It first determines which messages the lookup selects, and then reads the
// rows of each. A lookup by ID also selects that ID's "reused-" rows. The last step adds why a message is not
// running: a pause, or an earlier message with its ordering key.
func (s *sqlOperator) findMessage(ctx context.Context, l inbox.Lookup) (found []inbox.Finding, err error) {
	find := func(ctx context.Context) error {
		found = nil // InReadTx can retry this function, so drop the findings of a failed attempt
		var selected []messageRef

		if l.MessageID == "" {
			selected, err = s.findByIdempotencyKey(ctx, l)
		} else {
			// A "reused-" row holds another payload that arrived with this ID. The message itself is listed first.
			selected, err = s.facts.findReused(ctx, l.Consumer, l.MessageID, maxReusedListed)
			selected = slices.Insert(selected, 0, messageRef{consumer: l.Consumer, id: l.MessageID})
		}
		if err != nil {
			return err
		}

		for _, message := range selected {
			// read returns the rows of all consumers with this ID, and findings keeps those of message.consumer, or
			// all if that is empty.
			rows, err := s.facts.read(ctx, message.id)
			if err != nil {
				return err
			}

			findings := rows.findings(message.consumer)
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
		return nil, wrap("find", err)
	}

	return found, nil
}

// messageRef identifies a consumer's message.
type messageRef struct{ consumer, id string }

// findByIdempotencyKey returns the messages that have the lookup's idempotency key. A message holds a key while it has
// an inbox row with it. Dead and retrying messages have no inbox row, so a second statement searches the stored rows
// for them.
func (s *sqlOperator) findByIdempotencyKey(ctx context.Context, l inbox.Lookup) ([]messageRef, error) {
	// find_inbox_rows_by_key selects the inbox rows of all consumers that have the tenant and the key.
	currentHolders, err := s.queryByKey(ctx, "find_inbox_rows_by_key", l.Tenant, l.IdempotencyKey)
	if err != nil {
		return nil, err
	}

	// If the lookup's consumer has an inbox row with the key, its dead and retrying messages need no search.
	if slices.ContainsFunc(currentHolders, func(h messageRef) bool { return h.consumer == l.Consumer }) {
		var noFormerHolders []messageRef
		return selectHolders(l, currentHolders, noFormerHolders), nil
	}

	// find_stored_rows_by_key selects up to 100 dead or retrying messages with the tenant and the key. It recognizes a
	// retry queue by RetrySuffix. latest limits how many rows it scans, and has no value for "unlimited".
	latest := l.Latest
	if latest == 0 {
		latest = math.MaxInt32
	}

	formerHolders, err := s.queryByKey(ctx, "find_stored_rows_by_key", l.Tenant, l.IdempotencyKey, latest, rowformat.RetrySuffix)
	return selectHolders(l, currentHolders, formerHolders), err
}

// queryByKey runs a statement that selects messages by idempotency key. A stored row can name a retry queue instead
// of a consumer, so queryByKey converts each name to the consumer's.
func (s *sqlOperator) queryByKey(ctx context.Context, statement string, args ...any) (found []messageRef, err error) {
	return sqlrun.All(ctx, s.db, statement, args, func(scan sqlrun.Scan) (h messageRef, err error) {
		err = scan(&h.consumer, &h.id)
		h.consumer = rowformat.Consumer(h.consumer)
		return h, err
	})
}

// selectHolders returns the messages that match a lookup by idempotency key. currentHolders lists messages whose inbox
// row has the key, and formerHolders lists dead or retrying messages with the key. A consumer's former holders are used
// only if it has no current holder.
func selectHolders(l inbox.Lookup, currentHolders, formerHolders []messageRef) (chosen []messageRef) {
	hasCurrentHolder := map[string]bool{}
	for _, h := range currentHolders {
		hasCurrentHolder[h.consumer] = true
	}

	formerHolders = slices.DeleteFunc(formerHolders, func(h messageRef) bool { return hasCurrentHolder[h.consumer] })
	for _, h := range slices.Concat(currentHolders, formerHolders) {
		// Dead hooks are deduplicated under separate consumer names. Those are listed only if the lookup names one.
		selected := l.Consumer == h.consumer || (l.Consumer == "" && !rowformat.IsDeadHookConsumer(h.consumer))
		if selected && !slices.Contains(chosen, h) {
			chosen = append(chosen, h)
		}
	}

	return chosen
}
