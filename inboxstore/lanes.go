package inboxstore

import (
	"context"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file changes the ordering keys of messages in a retry queue, in two cases.
//
// A deployment can switch a subscription between one message at a time, whose stored messages have
// the topic's key, and the application's keys. The two kinds of keys must not overtake each other.
// So while both are in use, all messages of the topic get the topic's key. Rows keep their sequence
// numbers, and therefore their order.
//
// A message leaves a paused backlog when later messages may overtake it; see [rowformat.BacklogKey].

// findLane returns the ID of the first unfinished message that p must wait for, or "". It changes the
// ordering key of p if the topic's keys are merged. The usual case takes one round trip.
func (s *Store) findLane(ctx context.Context, p *inbox.Postponed, details delivery.Details) (head string, err error) {
	queue, topic, merge := rowformat.RetryQueue(p.Key.Consumer), storedTopic(p.Topic), false
	if details.TopicKey != "" && s.has("topic_head") && s.has("merge_keys") {
		err = s.peekRow(ctx, "topic_head", []any{queue, p.OrderingKey, topic, details.TopicKey}, &head, &merge)
	} else {
		err = s.peekRow(ctx, "postponed", []any{queue, p.OrderingKey}, &head)
	}
	if err == nil && merge {
		p.OrderingKey, head = details.TopicKey, ""
		err = s.own(ctx, func(ctx context.Context) error {
			if _, err := s.exec(ctx, "merge_keys", queue, details.TopicKey, topic); err != nil {
				return err
			}
			_, err := s.row(ctx, "postponed", []any{queue, details.TopicKey}, &head)
			return err
		})
	}
	if lane := details.Queueing.Lane; lane != nil && err == nil {
		*lane = delivery.Lane{Empty: head == "", Merged: merge}
	}
	return head, err
}

// errBehind releases a claimed message that must wait for an earlier message; see errEnding.
var errBehind = fmt.Errorf("the ordering key has an earlier message: %w", context.Canceled)

// laneFinder is the part of a *Store or a *Memory that merges ordering keys.
type laneFinder interface {
	findLane(context.Context, *inbox.Postponed, delivery.Details) (head string, err error)
}

// requireFirst merges the topic's keys before a message's first delivery from the retry queue. The
// message may be a replay, which has entered the queue without merging them.
func requireFirst(ctx context.Context, held *claim, e outboxstore.Envelope, topicKey string) error {
	if !held.retry || held.failedBefore || e.OrderingKey == "" || topicKey == "" {
		return nil
	}
	var lane delivery.Lane
	p := inbox.Postponed{Key: held.key, Topic: e.Topic, OrderingKey: e.OrderingKey}
	details := delivery.Details{TopicKey: topicKey, Queueing: delivery.Queueing{Lane: &lane}}
	switch head, err := held.store.lifecycle().(laneFinder).findLane(ctx, &p, details); {
	case err != nil:
		return outboxstore.Rejected(err)
	case lane.Merged && head != held.key.MessageID:
		return errBehind
	}
	return nil
}

// peekRow scans the first row of a query, if there is one. It begins a transaction only if the query
// fails without one, which some drivers do not support.
func (s *Store) peekRow(ctx context.Context, name string, args []any, dest ...any) error {
	if rows, err := s.work.Look(ctx, s.sql[name], args...); err == nil {
		if _, err := sqlrows.First(rows, dest...); err == nil {
			return nil
		}
	}
	return s.own(ctx, func(ctx context.Context) error {
		_, err := s.row(ctx, name, args, dest...)
		return err
	})
}

// findLane is like [Store.findLane].
func (m *Memory) findLane(_ context.Context, p *inbox.Postponed, details delivery.Details) (head string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mergeKeys(p, details)
	return m.head(*p), nil
}

// mergeKeys implements findLane. The caller holds the lock.
func (m *Memory) mergeKeys(p *inbox.Postponed, details delivery.Details) {
	var keyed []*memoryRetry
	merge := false
	if details.TopicKey != "" {
		for _, r := range m.retriesOf(p.Key.Consumer) {
			if r.orderingKey != "" && r.topic == storedTopic(p.Topic) {
				keyed = append(keyed, r)
				merge = merge || (r.orderingKey == details.TopicKey) != (p.OrderingKey == details.TopicKey)
			}
		}
	}
	if merge {
		p.OrderingKey = details.TopicKey
		for _, r := range keyed {
			r.orderingKey = details.TopicKey
		}
	}
	if lane := details.Queueing.Lane; lane != nil {
		*lane = delivery.Lane{Empty: m.head(*p) == "", Merged: merge}
	}
}

// mayLeaveBacklog reports whether f is the failure of a message that may be part of a paused backlog.
func mayLeaveBacklog(ctx context.Context, f inbox.Failure, opts callOptions) bool {
	held := heldBy(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	return held != nil && held.retry && held.ordered && !opts.Provisional
}

// leaveBacklog lets the rest of a paused backlog overtake a message, if the message is part of one.
func (s *Store) leaveBacklog(ctx context.Context, consumer, id string) (err error) {
	if s.has("leave_backlog") {
		_, err = s.exec(ctx, "leave_backlog", rowformat.RetryQueue(consumer), id, rowformat.BacklogKeyPrefix)
	}
	return err
}

// leaveBacklog is like [Store.leaveBacklog]. The caller holds the lock.
func (m *Memory) leaveBacklog(id identity) {
	if r := m.retries[id]; r != nil && strings.HasPrefix(r.orderingKey, rowformat.BacklogKeyPrefix) {
		r.orderingKey = ""
	}
}
