package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Lookup selects the message that [Store.Find] searches for.
type Lookup = inbox.Lookup

// Find returns the state of a message, with a finding for each consumer that has a record of it.
// The saved original of an edited message is an additional finding. The result is empty if there is
// no record. Changes made by uncommitted transactions are not visible.
//
// A canceled message is reported as processed if the store cannot read the tables of migration 3.
//
// A lookup by message ID also lists the "reused-" rows that hold other payloads with that ID, up to
// 100 for each consumer. They follow the message's own findings, and their [inbox.Finding.MessageID]
// is the row's ID. An earlier release wrote such rows in another format. Find reports those only if
// the message ID is the UUID, and only among a consumer's first 1,000 "reused-" rows, ordered by ID.
//
// A lookup by idempotency key returns, for each consumer, the processed, accepted or leased message
// that has the key. If a consumer has none, Find searches its dead and retrying messages instead;
// [inbox.Lookup.Latest] limits how many it scans.
func (s *Store) Find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), s.Validate()); err != nil {
		return nil, err
	}
	if opts, _ := delivery.StoreOptionsIn[delivery.FindOptions](ctx); opts.FailureCountOnly {
		return findFailureCount(ctx, s, l)
	}
	if !s.has("find_message") {
		return nil, fmt.Errorf("inboxstore: dialect %s has no find.sql, which Find requires: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	find := func(ctx context.Context) error {
		found = nil
		var named []holder
		if l.MessageID == "" {
			named, err = s.holders(ctx, l)
		} else {
			named, err = s.reusedOf(ctx, l.Consumer, l.MessageID, reusedListed)
			named = slices.Insert(named, 0, holder{l.Consumer, l.MessageID})
		}
		if err != nil {
			return err
		}
		for _, message := range named {
			more, err := s.facts(ctx, message.id)
			if err == nil {
				err = s.readMarksIfAvailable(ctx, more)
			}
			if err != nil {
				return err
			}
			found = append(found, more.findings(message.consumer)...)
		}
		return s.optional.states.Explain(ctx, found)
	}
	if s.db.Sharing(ctx) {
		err = find(ctx)
	} else {
		err = s.runner().Read(ctx, find)
	}
	if err != nil {
		return nil, fmt.Errorf("inboxstore: find: %w", err)
	}
	return found, nil
}

// holder identifies a message that has a given idempotency key in one consumer.
type holder struct{ consumer, id string }

func (s *Store) holders(ctx context.Context, l Lookup) ([]holder, error) {
	holding, err := s.keyed(ctx, "find_holder", l.Tenant, l.IdempotencyKey)
	if err != nil || slices.ContainsFunc(holding, func(h holder) bool { return h.consumer == l.Consumer }) {
		return choose(l, holding, nil), err
	}
	latest := l.Latest
	if latest == 0 {
		latest = math.MaxInt32
	}
	former, err := s.keyed(ctx, "find_former_holder", l.Tenant, l.IdempotencyKey, latest, rowformat.RetrySuffix)
	return choose(l, holding, former), err
}

// keyed runs a statement that selects messages by idempotency key.
func (s *Store) keyed(ctx context.Context, statement string, args ...any) (found []holder, err error) {
	err = s.runner().Each(ctx, statement, args, func(scan func(...any) error) error {
		var h holder
		err := scan(&h.consumer, &h.id)
		h.consumer = rowformat.Consumer(h.consumer)
		found = append(found, h)
		return err
	})
	return found, err
}

// choose returns the messages that match a lookup by idempotency key. The holding argument lists
// messages whose inbox row has the key, and former lists dead or retrying messages with the key. A
// consumer's entries in former are used only if it has none in holding.
func choose(l Lookup, holding, former []holder) (chosen []holder) {
	held := map[string]bool{}
	for _, h := range holding {
		held[h.consumer] = true
	}
	former = slices.DeleteFunc(former, func(h holder) bool { return held[h.consumer] })
	for _, h := range slices.Concat(holding, former) {
		if (l.Consumer == "" && !rowformat.IsDeadHookConsumer(h.consumer) || l.Consumer == h.consumer) && !slices.Contains(chosen, h) {
			chosen = append(chosen, h)
		}
	}
	return chosen
}

// fact is one row that Find has read about a message: an inbox row, a stored message or a failure
// count.
type fact struct {
	table string // "taken", "stored" or "failed"
	queue string // the consumer, or one of its queues
	state string
	inbox.Finding
	copied       bool // the row is the saved original of an edited message
	at, finished time.Time
	canceledAt   time.Time        // zero unless the row is marked as canceled
	origin       rowformat.Origin // Store sets it only for a row that it has locked
}

// facts holds all rows about one message. The rows of a consumer can be in any order.
type facts []fact

func (s *Store) facts(ctx context.Context, messageID string) (rows facts, err error) {
	err = s.runner().Each(ctx, "find_message", []any{messageID}, func(scan func(...any) error) error {
		f := fact{Finding: inbox.Finding{MessageID: messageID}}
		var at, finished, until, now storage.Time
		err := scan(&f.table, &f.queue, &f.state, &f.Seq, &f.Topic, &f.Tenant, &f.IdempotencyKey, &f.Attempts, &f.LastError,
			&at, &finished, &until, &now)
		f.at, f.finished, f.Until, f.Now = at.UTC(), finished.UTC(), until.UTC(), now.UTC()
		rows = append(rows, f)
		return err
	})
	rows.parse()
	return rows, err
}

// parse sets the consumer of each row, and recognizes the originals of edited messages.
func (rows facts) parse() {
	for i := range rows {
		f := &rows[i]
		f.Consumer = rowformat.Consumer(f.queue)
		if f.table == "stored" && f.state == "processed" {
			f.Consumer, f.By, f.LastError, f.copied = rowformat.ParseOriginal(f.Consumer, f.LastError)
		}
	}
}

// marked returns the findings with the marks of their messages applied. The inbox row of a canceled
// message says that it is processed, so the finding comes from the stored row instead.
func (rows facts) marked(found []inbox.Finding) []inbox.Finding {
	for i, finding := range found {
		j := slices.IndexFunc(rows, func(f fact) bool { return f.queue == finding.Consumer && f.state == "processed" })
		if finding.State != inbox.StateHandled || j < 0 {
			continue
		}
		row := rows[j]
		found[i].Erased = row.Erased
		// A later inbox row means that the first one was purged, and a redelivery was then processed.
		if !row.canceledAt.IsZero() && (finding.Seq != 0 || !finding.At.After(row.canceledAt)) {
			found[i] = row.Finding
			found[i].State, found[i].At = inbox.StateCanceled, row.canceledAt
			if row.isStripped() { // there is no message to read
				found[i].Seq = 0
			}
		}
	}
	return found
}

// findings combines the rows into findings for one consumer, or for all consumers if consumer is
// empty.
func (rows facts) findings(consumer string) (found []inbox.Finding) {
	handled, running, reported := map[string]bool{}, map[string]bool{}, map[string]bool{}
	accepted := map[string]bool{}
	for _, f := range rows {
		handled[f.Consumer] = handled[f.Consumer] || f.table == "taken" && f.state == stateProcessed
		accepted[f.Consumer] = accepted[f.Consumer] || f.table == "taken" && f.state == stateAccepted
		running[f.Consumer] = running[f.Consumer] || f.state == stateLeased || f.state == "leased"
	}
	for _, table := range []string{"taken", "stored", "failed"} {
		for _, f := range rows {
			if f.table != table || consumer != "" && f.Consumer != consumer || accepted[f.Consumer] && rowformat.IsRetryQueue(f.queue) {
				continue
			}
			if consumer == "" && rowformat.IsDeadHookConsumer(f.Consumer) { // it would read as "processed"
				continue
			}
			if f.State = f.meaning(handled[f.Consumer], running[f.Consumer], reported[f.Consumer]); f.State != "" {
				reported[f.Consumer] = reported[f.Consumer] || f.state != "processed"
				f.At = f.at
				if f.state == "dead" || f.state == "processed" && !f.copied {
					f.At = f.finished
				}
				found = append(found, f.Finding)
			}
		}
	}
	return rows.marked(found)
}

// meaning returns the state that Find reports for the row f, or "" if another row describes the
// message better. For example, once the inbox row shows the message as processed, its failure count
// is omitted.
//
// The arguments describe the message for f's consumer:
//   - handled: it is processed.
//   - running: one of its rows has a lease.
//   - reported: Find has already reported a state for it from another row.
func (f fact) meaning(handled, running, reported bool) inbox.State {
	switch {
	case f.copied:
		return inbox.StateEdited
	case f.table == "taken" && f.state == stateProcessed:
		return inbox.StateHandled
	case f.table == "taken" && f.state == stateLeased:
		return inbox.StateRunning
	case f.table == "taken", handled:
		return ""
	case f.table == "failed" && !reported:
		return inbox.StateFailing
	case f.table == "failed":
		return ""
	case f.state == "processed": // the inbox row has been deleted
		return inbox.StateHandled
	case f.state == "dead" && running, f.state == "leased" && reported:
		// Another row already shows the message as running. With middleware.Leased, both the inbox
		// row and the stored row can have a lease, and Find reports only one of them.
		return ""
	case f.state == "dead":
		return inbox.StateDead
	case f.state == "leased":
		return inbox.StateRunning
	case f.Attempts > 0 || rowformat.IsRetryQueue(f.queue) && f.LastError == "":
		// The message has failed, or it is in the retry queue without an error because it waits for
		// an earlier message with its ordering key. A replayed message matches neither case: it has
		// an error but no attempts.
		return inbox.StateWaiting
	}
	return inbox.StateAccepted
}
