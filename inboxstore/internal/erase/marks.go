package erase

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// inboxRowMarks collects what an erasure does to inbox rows, once their messages are finished. The lists can repeat a
// row, or name one that does not exist.
type inboxRowMarks struct {
	// stripped lists the processed messages that get a stripped row, because only a stored row can record the erasure.
	// A message that has a row in its consumer's main queue is skipped, because that queue holds only one row per ID.
	stripped []facts.Ref
	// digests lists the inbox rows that lose their digests.
	digests []facts.Ref
	// copies is like digests, for the rows of other consumers that the erasure does not select.
	copies []facts.Ref
}

// addMessage adds the marks of one message. The rows of the plan must be locked, so that they have their origins.
func (m *inboxRowMarks) addMessage(e inbox.Erasure, c *facts.Message, plan erasePlan) {
	if plan.needsStrippedRow {
		m.stripped = append(m.stripped, c.Ref())
	}

	for _, key := range plan.digests {
		m.digests = append(m.digests, facts.RefOf(key))

		switch {
		case key.Consumer == c.Consumer:
			m.addTenantlessCopies(e, c)
		case !rowformat.IsDeadHookConsumer(key.Consumer):
			// An inbox row under the consumer's former name deduplicates the message too, so it must record the
			// erasure as well.
			m.stripped = append(m.stripped, facts.RefOf(key))
		}
	}

	for _, row := range plan.rows {
		m.addIntake(row)
	}
}

// addIntake adds the inbox rows that the message in row has in its intake. An intake can have another consumer, ID and
// tenant, so the erasure may not select it.
func (m *inboxRowMarks) addIntake(row *facts.Row) {
	in := row.Origin.Intake
	if !in.HasRow() {
		return
	}

	m.digests = append(m.digests, facts.RefOf(in.HookKey()))

	// While the message is dead, the ID in the intake is free for another message.
	ownsIntakeRow := in.Retained || (row.RowState != record.Dead && !row.IsOriginal)
	if ownsIntakeRow {
		m.stripped = append(m.stripped, facts.RefOf(in.Key()))
		m.digests = append(m.digests, facts.RefOf(in.Key()))
	}
}

// addTenantlessCopies adds the digests of other consumers' inbox rows that have no tenant, but the ID and digest of the
// inbox row in c. An intake has such a row, and nothing else leads to it once the message's stored row is purged.
func (m *inboxRowMarks) addTenantlessCopies(e inbox.Erasure, c *facts.Message) {
	if e.Consumer != "" || c.InboxRow == nil || c.InboxRow.Digest == 0 {
		return
	}

	for _, f := range c.AllConsumers {
		isCopy := f.RowState == dedup.Processed && f.Tenant == "" && f.Digest == c.InboxRow.Digest
		if !isCopy || rowformat.IsDeadHookConsumer(f.Consumer) {
			continue
		}

		// A stored row can hold a different message, which only the digest keeps from being skipped as a duplicate.
		isStored := func(other facts.Row) bool { return other.Table == facts.TableStored && other.Consumer == f.Consumer }
		if !slices.ContainsFunc(c.AllConsumers, isStored) {
			m.copies = append(m.copies, facts.Ref{Consumer: f.Consumer, Id: c.Id})
		}
	}
}

// applyMarks writes marks in the transaction of ctx.
func (r *call) applyMarks(ctx context.Context, marks inboxRowMarks) error {
	if _, err := r.execListed(ctx, "insert_stripped", marks.stripped); err != nil {
		return err
	}

	// An "ID#DIGEST" row needs the digest too, like a stored row under the ID itself.
	copies := slices.DeleteFunc(marks.copies, func(m facts.Ref) bool { return r.hasDigestRow[m] })

	_, err := r.execListed(ctx, "erase_digests", slices.Concat(marks.digests, copies))
	return err
}

// execListed runs a statement whose first argument is a list of messages, unless the list is empty.
func (r *call) execListed(ctx context.Context, name string, messages []facts.Ref, args ...any) (int64, error) {
	if len(messages) == 0 {
		return 0, nil
	}
	return r.db.Exec(ctx, name, append([]any{refList(messages)}, args...)...)
}

// refList returns the distinct messages as a JSON array of {consumer, id}. It sorts them, so that concurrent erasures
// lock their rows in the same order.
func refList(messages []facts.Ref) string {
	var keys []inbox.Key
	for _, m := range slices.Compact(slices.SortedFunc(slices.Values(messages), facts.CompareRefs)) {
		keys = append(keys, inbox.Key{Consumer: m.Consumer, MessageID: m.Id})
	}
	return inboxtx.MessageList(keys)
}
