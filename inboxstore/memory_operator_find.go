package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file implements Find for a Memory. It translates the Memory's maps and queues into facts, each of which
// describes one row that a SQL store would have: an inbox row, a stored message or a failure count. The code that
// derives a message's state from facts is then the same for both stores. Cancel and Erase read these facts too.
//
// "The lock" is the mutex that all components of a Memory share.

// Find is like [Store.Find], but ignores [inbox.Lookup.Latest].
func (m *Memory) Find(ctx context.Context, l inbox.Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), m.requireInit()); err != nil {
		return nil, err
	}
	return m.operator.find(ctx, l)
}

// find selects the messages that l refers to, and returns their states. A lookup by ID also selects the "reused-"
// rows of that ID, and a lookup by idempotency key selects the messages that have the key.
func (o *memoryOperator) find(ctx context.Context, l inbox.Lookup) (found []inbox.Finding, err error) {
	var selected []messageRef

	// A lookup without a message ID is a lookup by idempotency key.
	if l.MessageID == "" {
		selected = o.findByIdempotencyKey(l)
	} else {
		selected = slices.Insert(o.findReused(l.Consumer, l.MessageID, maxReusedListed), 0, messageRef{
			consumer: l.Consumer,
			id:       l.MessageID,
		})
	}

	for _, message := range selected {
		rows, err := o.facts(ctx, message.id)
		if err != nil {
			return nil, err
		}
		found = append(found, rows.findings(message.consumer)...)
	}

	paused, err := o.pauses.Pauses(ctx)
	if err != nil {
		return nil, err
	}

	// Add why a message is not running: its consumer is paused, or an earlier message has its ordering key.
	msgstate.SetPausedAndBlocked(found, paused, o.ordering.isBlocked)
	return found, nil
}

// findByIdempotencyKey returns, for each consumer, the message whose inbox row has the lookup's idempotency key.
// If a consumer has no such row, it returns that consumer's dead and retrying messages with the
// key.
func (o *memoryOperator) findByIdempotencyKey(l inbox.Lookup) []messageRef {
	o.mu.Lock()
	defer o.mu.Unlock()

	// A message holds the key if its committed inbox row has that key. A retrying or dead message can carry the key,
	// but does not hold it, because such a message has no inbox row.
	holding := map[messageRef]bool{}
	retryingOrDead := map[messageRef]bool{}

	add := func(to map[messageRef]bool, key inbox.Key) {
		if key.IdempotencyKey == l.IdempotencyKey && key.Tenant == l.Tenant {
			to[messageRef{consumer: key.Consumer, id: key.MessageID}] = true
		}
	}

	for _, row := range o.dedup.rows {
		if row.lockedBy == nil { // the row is committed
			add(holding, row.key)
		}
	}

	for _, r := range o.records.retrying {
		add(retryingOrDead, r.key)
	}

	for _, d := range o.records.dead {
		add(retryingOrDead, d.key)
	}

	sortedHolding := slices.SortedFunc(maps.Keys(holding), compareMessages)
	sortedRetryingOrDead := slices.SortedFunc(maps.Keys(retryingOrDead), compareMessages)
	return selectHolders(l, sortedHolding, sortedRetryingOrDead)
}

// facts returns everything that Memory knows about one message ID, in the form of the rows that
// Store.Find reads from the database.
func (o *memoryOperator) facts(ctx context.Context, messageID string) (facts, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.factsLocked(ctx, messageID)
}

// factsLocked is like facts, for a caller that holds the lock. It omits an inbox row that an open transaction
// locks, because a query would not see an uncommitted insert.
//
// The result has the inbox rows, dead messages, retries, saved originals, failure counts and queued accepted messages
// with that ID, for all consumers. It is sorted by queue and row number.
func (o *memoryOperator) factsLocked(ctx context.Context, messageID string) (rows facts, err error) {
	now := time.Now()

	rows = slices.Concat(o.inboxFacts(messageID), o.deadAndRetryFacts(messageID), o.originalFacts(messageID))

	for id, failed := range o.records.failures {
		if id.value == messageID {
			f := fact{table: tableFailures, queue: id.consumer, at: failed.LastFailedAt}
			f.Topic = failed.Topic
			f.Attempts = failed.Attempts
			f.LastError = failed.LastError
			rows = append(rows, f)
		}
	}

	for name, queue := range o.queue.byConsumer {
		queued, err := queue.Find(ctx, inbox.Lookup{MessageID: messageID})
		if err != nil {
			return nil, err
		}

		for _, finding := range queued {
			rows = append(rows, queueFact(name, finding))
		}
	}

	for i := range rows {
		rows[i].MessageID = messageID
		rows[i].Now = now
	}

	slices.SortFunc(rows, func(a, b fact) int { return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.Seq, b.Seq)) })
	rows.parseQueueNames()
	rows.markDisplaced()
	return rows, nil
}

// inboxFacts returns the committed inbox rows with the ID, and the accepted messages that their queues do not report.
// The caller holds the lock.
func (o *memoryOperator) inboxFacts(messageID string) (rows facts) {
	for id, row := range o.dedup.rows {
		// The map has a second entry for a row with an idempotency key. Taking only the entries by ID lists each row
		// once.
		if id.kind != byMessageID || id.value != messageID || row.lockedBy != nil {
			continue
		}

		f := fact{table: tableInbox, queue: id.consumer, state: inboxProcessed, at: row.recordedAt, digest: row.key.Digest}
		f.Tenant = row.key.Tenant
		f.IdempotencyKey = row.key.IdempotencyKey

		switch {
		case row.lease != nil:
			f.state = inboxLeased
			f.Until = row.lease.until
		case row.isAccepted():
			f.state = inboxAccepted
		}

		// The consumer's queue no longer reports an accepted message that is finished or that a handler's transaction
		// has locked. The other accepted messages come from the queues, in factsLocked.
		if row.accepted != nil && (row.accepted.finished || row.accepted.fencedBy != nil) {
			rows = append(rows, row.storedFact())
		}

		rows = append(rows, f)
	}

	return rows
}

// deadAndRetryFacts returns the dead messages and retries with the ID. The caller holds the lock.
func (o *memoryOperator) deadAndRetryFacts(messageID string) (rows facts) {
	for id, d := range o.records.dead {
		if id.value == messageID {
			f := d.fact(id.consumer, storedDead)
			f.Topic = d.envelopeFields.Topic
			f.finishedAt = d.diedAt
			rows = append(rows, f)
		}
	}

	for id, r := range o.records.retrying {
		if id.value == messageID {
			f := r.fact(r.queue, storedPending)
			f.at = r.due

			if r.leaseToken != "" {
				f.state = storedLeased
				f.Until = r.leaseUntil
			}

			rows = append(rows, f)
		}
	}

	return rows
}

// originalFacts returns the originals that EditDead has saved for the ID. The caller holds the lock.
func (o *memoryOperator) originalFacts(messageID string) (rows facts) {
	// A SQL store keeps the original of an edited message as a processed row, with a numbered suffix on the consumer's
	// name and the editor in the first line of the error. [facts.parseQueueNames] recognizes an original by that
	// format, so the same number, 1, serves for every original.
	for _, row := range o.originals {
		if row.Envelope.Message.UUID == messageID {
			f := fact{
				table: tableStored,
				queue: row.Consumer + rowformat.OriginalSuffix(1),
				state: storedProcessed,
				at:    row.DiedAt,
			}
			f.Seq = row.Seq
			f.Topic = row.Envelope.Topic
			f.Attempts = row.Attempts
			f.LastError = rowformat.EditorLine(row.By) + row.LastError
			f.Tenant = row.Envelope.Tenant
			f.IdempotencyKey = row.Envelope.IdempotencyKey
			f.Erased = row.erased
			rows = append(rows, f)
		}
	}

	return rows
}

// storedFact returns the inbox_stored row of an accepted message that its queue does not report,
// because the message is finished or a handler's transaction has locked it.
func (r *memoryRow) storedFact() fact {
	a := r.accepted
	f := fact{table: tableStored, queue: r.key.Consumer, state: storedProcessed, at: a.envelope.DueAt, finishedAt: r.recordedAt}
	f.Seq = a.seq
	f.Topic = a.envelope.Topic
	f.Tenant = a.envelope.Tenant
	f.IdempotencyKey = a.envelope.IdempotencyKey
	f.Erased = a.erased
	f.stripped = a.stripped

	switch {
	case a.canceled:
		f.state = storedCanceled
	case !a.finished:
		// A handler's transaction locks the row. That lock does not expire, so any future time will do.
		f.state = storedLeased
		f.Until = time.Now().Add(DefaultLockWait)
	}

	return f
}

// queueFact converts a search result from a consumer's in-memory queue of accepted messages to the
// equivalent inbox_stored row.
//
// That queue is an in-memory outbox, so "publishing" means that a subscriber has leased the message, and
// "published" that it is processed.
func queueFact(queue string, finding inbox.Finding) fact {
	f := fact{table: tableStored, queue: queue, Finding: finding, at: finding.At, finishedAt: finding.At}

	// The queue knows only its own messages. find sets this field later, from both of the consumer's queues.
	f.Blocked = false

	switch finding.State {
	case inbox.StatePublishing:
		f.state = string(outboxstore.Leased)
	case inbox.StatePublished:
		f.state = storedProcessed
	default:
		f.state = storedPending
	}

	return f
}

// fact returns the record as a row of inbox_stored with the given queue and state.
func (r *record) fact(queue, state string) fact {
	return fact{
		table:  tableStored,
		queue:  queue,
		state:  state,
		origin: r.origin,
		uuid:   r.message.UUID,
		digest: r.asCopy().KeyWithDigest().Digest,
		Finding: inbox.Finding{
			Seq:            r.seq,
			Topic:          r.topic,
			Tenant:         r.key.Tenant,
			IdempotencyKey: r.key.IdempotencyKey,
			Attempts:       r.attempts,
			LastError:      r.lastError.String,
		},
	}
}

// findReused returns up to limit "reused-" rows of a message ID for each consumer. If a producer sends a different
// payload with an ID that is already in use, that payload can be stored under such a derived ID. An empty consumer
// selects all consumers.
func (o *memoryOperator) findReused(consumer, id string, limit int) []messageRef {
	var found []messageRef
	for row := range o.selectMessages(consumer, func(rowID string) bool { return ident.IsReusedOf(rowID, id) }) {
		found = append(found, messageRef{consumer: row.consumer, id: row.value})
	}
	return limitPerConsumer(found, limit)
}
