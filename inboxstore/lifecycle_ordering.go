package inboxstore

import (
	"cmp"
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Behind keeps a message from a broker from overtaking an earlier message with the same ordering
// key. Call it before handling the message. If the inbox stores such an earlier message that is
// neither processed nor dead, Behind queues the new message after it.
//
// The results tell the caller what to do:
//   - kept is true: the inbox has stored the message and will deliver it in order. Ack the delivery
//     without running the handler.
//   - hasCopy is true: the message is a redelivery, and its own delayed retry is first in line. Run
//     the handler, and call [Store.Retire] on success to delete that retry.
//   - Both are false: run the handler.
func (s *Store) Behind(ctx context.Context, p inbox.Postponed) (kept, hasCopy bool, err error) {
	if heldBy(ctx, p.Key) != nil || !s.has("postponed") {
		return false, false, s.Validate()
	}
	opts := optionsOf(ctx)
	how := opts.Queueing
	if how.OnlyAhead && !s.has("find_stored") { // a custom dialect would need a transaction per message
		how.KeepIdentical = false
	}
	head, unaffected, err := s.findLaneShared(ctx, &p, &opts.Details)
	if err != nil {
		return false, false, fmt.Errorf("inboxstore: check the ordering key: %w", err)
	}
	if unaffected || head == "" && !how.Force && !how.KeepStored && !how.KeepIdentical {
		return false, false, nil // the usual case takes one round trip
	}
	if how.Check && head != "" && head != p.Key.MessageID && opts.IDs != delivery.IDsChanged { // saves a transaction
		return false, false, delivery.ErrBlocked
	}
	r := newRecord(p, opts)
	err = s.write(ctx, func(ctx context.Context, text textFunc) (err error) {
		kept, hasCopy, err = s.block(ctx, r, how, text)
		return err
	})
	if err != nil {
		return false, false, fmt.Errorf("inboxstore: check the ordering key: %w", err)
	}
	for _, l := range s.subscribed.of(p.Key.Consumer) {
		l.drained.Store(false)
	}
	// If the earlier message with this ordering key finished while the new one was being stored,
	// the subscribers were woken too early. Wake them again, so that the new message does not wait
	// for the next poll.
	if now, known := s.peekHead(ctx, p); !known || now != head || how.Force {
		wakeConsumer(s, p.Key.Consumer)
	}
	return kept, hasCopy, nil
}

func (s *Store) block(ctx context.Context, r *record, how delivery.Queueing, text textFunc) (kept, hasCopy bool, err error) {
	if how.KeepStored {
		if seq, _, err := s.transitions.findRetryingOrDead(ctx, r); err != nil || seq != 0 {
			return err == nil, false, err
		}
	}
	if how.KeepIdentical {
		if known, err := s.readKnown(ctx, r); err != nil || r.repeats(known, how) {
			return err == nil, false, err
		}
	}
	head, err := s.head(ctx, r)
	if err != nil || head == "" && !how.Force {
		return false, false, err
	}
	if how.Check {
		if isNew, err := s.transitions.isNew(ctx, r); err != nil || isNew {
			return false, false, cmp.Or(err, delivery.ErrBlocked)
		}
	}
	switch state, err := s.inboxState(ctx, r.key.Consumer, r.key.MessageID); {
	case err != nil, state == stateProcessed:
		return false, false, err
	case state == stateAccepted:
		return true, false, nil
	case how.Refuse:
		return false, false, delivery.ErrBlocked
	}
	verdict, err := s.transitions.compare(ctx, r, text)
	if err != nil {
		return false, false, err
	}
	if head == r.key.MessageID && !how.KeepFirst && !how.Force {
		if known, err := s.readKnown(ctx, r); err != nil || yieldsToRedelivery(known) {
			return false, err == nil, err
		}
	}
	if verdict == ident.Keep {
		return true, false, s.deleteSuperseded(ctx, r)
	}
	return true, false, s.transitions.enqueue(ctx, r, text, "behind", r.keyColumns()...)
}

// yieldsToRedelivery reports whether a redelivery may run instead of the stored message, which may be
// nil. A message that has never failed is waiting for its due time, not for a retry.
func yieldsToRedelivery(known *record) bool { return known == nil || known.attempts > 0 }

// head returns the ID of the first unprocessed message with the ordering key of r, or "". It
// deletes any earlier retries whose messages are already processed.
func (s *Store) head(ctx context.Context, r *record) (id string, err error) {
	for previous := ""; ; previous = id {
		if found, err := s.runner().Row(ctx, "postponed", []any{r.queue, r.orderingKey}, &id); err != nil || !found {
			return "", err
		}
		if state, err := s.inboxState(ctx, r.key.Consumer, id); err != nil || state != stateProcessed || id == previous {
			return id, err
		}
		if _, err := s.runner().Exec(ctx, "unpostpone", r.queue, id); err != nil {
			return "", err
		}
	}
}

// Retire deletes a message from the retry queue after another delivery has processed it.
func (s *Store) Retire(ctx context.Context, key inbox.Key) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if err := s.runner().Own(ctx, func(ctx context.Context) error { return s.deleteRetry(ctx, key) }); err != nil {
		return fmt.Errorf("inboxstore: delete retry: %w", err)
	}
	wakeConsumer(s, key.Consumer)
	return nil
}

// The functions below change the ordering keys of messages in a retry queue, in two cases.
//
// A deployment can switch a subscription between one message at a time, whose stored messages have
// the topic's key, and the application's keys. The two kinds of keys must not overtake each other.
// So while both are in use, all messages of the topic get the topic's key. Rows keep their sequence
// numbers, and therefore their order.
//
// A message leaves a paused backlog when later messages may overtake it; see [rowformat.BacklogKey].

// findLane returns the messages that p must wait for. It changes the ordering key of p if the topic's keys
// are merged. The usual case takes one round trip.
func (s *Store) findLane(ctx context.Context, p *inbox.Postponed, details delivery.Details) (lane delivery.Lane, err error) {
	if details.RecordKeys.Record != "" && s.has("topic_head") {
		own := p.OrderingKey
		lane.Head, err = s.findRecordLane(ctx, p, details.RecordKeys)
		lane.Merged = p.OrderingKey != own && own == details.RecordKeys.Record
		return lane, err
	}
	queue, topic := rowformat.RetryQueue(p.Key.Consumer), storedTopic(p.Topic)
	if details.TopicKey != "" && s.has("topic_head") && s.has("merge_keys") {
		err = s.peekRow(ctx, "topic_head", []any{queue, p.OrderingKey, topic, details.TopicKey}, &lane.Head, &lane.Merged)
	} else {
		err = s.peekRow(ctx, "postponed", []any{queue, p.OrderingKey}, &lane.Head)
	}
	if err == nil && lane.Merged {
		p.OrderingKey, lane.Head = details.TopicKey, ""
		err = s.runner().Own(ctx, func(ctx context.Context) error {
			if _, err := s.runner().Exec(ctx, "merge_keys", queue, details.TopicKey, topic); err != nil {
				return err
			}
			_, err := s.runner().Row(ctx, "postponed", []any{queue, details.TopicKey}, &lane.Head)
			return err
		})
	}
	return lane, err
}

// findRecordLane is findLane for a message whose ordering key is one of keys.
func (s *Store) findRecordLane(ctx context.Context, p *inbox.Postponed, keys delivery.RecordKeys) (head string, err error) {
	// use gives p the key, and reports whether the retry queue has the other key.
	use := func(key, other string) (hasOther bool) {
		p.OrderingKey = key
		err = s.peekRow(ctx, "topic_head", []any{rowformat.RetryQueue(p.Key.Consumer), key, storedTopic(p.Topic), other}, &head, &hasOther)
		return hasOther && err == nil
	}
	if p.OrderingKey == keys.Record && !use(keys.Record, keys.Partition) {
		return head, err
	}
	if use(keys.Partition, keys.Record) {
		use(keys.Record, keys.Partition)
	}
	return head, err
}

// errNotFirst releases a claimed message that must wait for an earlier message; see errEnding.
var errNotFirst = fmt.Errorf("the ordering key has an earlier message: %w", context.Canceled)

// sqlLanes implements [delivery.Lanes] for a Store.
type sqlLanes struct{ store *Store }

func (l sqlLanes) Lane(ctx context.Context, p inbox.Postponed, details delivery.Details) (delivery.Lane, error) {
	if !l.store.has("postponed") {
		return delivery.Lane{}, l.store.Validate()
	}
	lane, err := l.store.findLane(ctx, &p, details)
	lane.Key = p.OrderingKey
	return lane, err
}

func (l sqlLanes) Summarize(ctx context.Context, consumer string) delivery.Summary {
	if !l.store.has("summarize_stored") {
		return delivery.Summary{}
	}
	return l.store.summarize(ctx, consumer)
}

// requireFirst merges the topic's keys before a message's first delivery from the retry queue. The
// message may be a replay, which has entered the queue without merging them.
func requireFirst(ctx context.Context, held *claim, e outboxstore.Envelope, topicKey string) error {
	if !held.retry || held.failedBefore || e.OrderingKey == "" || topicKey == "" {
		return nil
	}
	p := inbox.Postponed{Key: held.key, Topic: e.Topic, OrderingKey: e.OrderingKey}
	switch lane, err := storeapi.InboxOf(held.store.lifecycle()).Lanes.Lane(ctx, p, delivery.Details{TopicKey: topicKey}); {
	case err != nil:
		return outboxstore.Rejected(err)
	case lane.Merged && lane.Head != held.key.MessageID:
		return errNotFirst
	}
	return nil
}

// peekRow scans the first row of a query, if there is one. It begins a transaction only if the query
// fails without one, which some drivers do not support.
func (s *Store) peekRow(ctx context.Context, name string, args []any, dest ...any) error {
	if rows, err := s.work.Look(ctx, s.db.Text(name), args...); err == nil {
		if _, err := sqlrows.First(rows, dest...); err == nil {
			return nil
		}
	}
	return s.runner().Own(ctx, func(ctx context.Context) error {
		_, err := s.runner().Row(ctx, name, args, dest...)
		return err
	})
}

// mayLeaveBacklog reports whether f is the failure of a message that may be part of a paused backlog.
func mayLeaveBacklog(ctx context.Context, f inbox.Failure, opts callOptions) bool {
	held := heldBy(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	return held != nil && held.retry && held.ordered && !opts.Provisional
}

// leaveBacklog lets the rest of a paused backlog overtake a message, if the message is part of one.
func (s *Store) leaveBacklog(ctx context.Context, consumer, id string) (err error) {
	if s.has("leave_backlog") {
		_, err = s.runner().Exec(ctx, "leave_backlog", rowformat.RetryQueue(consumer), id, rowformat.BacklogKeyPrefix)
	}
	return err
}
