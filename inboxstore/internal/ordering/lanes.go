package ordering

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// The functions below change the ordering keys of messages in a retry queue.
//
// A deployment can switch a subscription between one message at a time, whose stored messages have
// the topic's key, and the application's keys. The two kinds of keys must not overtake each other.
// So while both are in use, all messages of the topic get the topic's key. Rows keep their sequence
// numbers, and therefore their order.

// findLane returns the lane that p must wait for, without its Key. If the topic has both kinds of keys, findLane gives
// the topic's key to p and to the topic's rows in the retry queue. The usual case takes one round trip.
func (s *Keeper) findLane(
	ctx context.Context,
	p *delivery.Postponed,
	details delivery.Details,
) (lane delivery.Lane, err error) {
	if details.RecordKeys.Record != "" {
		originalKey := p.OrderingKey
		lane.FirstMessageID, err = s.findRecordLane(ctx, p, details.RecordKeys)
		lane.UsesSharedKey = p.OrderingKey != originalKey && originalKey == details.RecordKeys.Record
		return lane, err
	}

	// Both statements return the head of p's ordering key. find_topic_head also reports whether the retry queue has rows of
	// the topic with the other kind of key.
	queue := rowformat.RetryQueue(p.Key.Consumer)
	topic := record.StoredTopic(p.Topic)
	if details.TopicKey != "" {
		err = inboxtx.PeekRow(ctx, s.db, "find_topic_head", []any{queue, p.OrderingKey, topic, details.TopicKey}, &lane.FirstMessageID, &lane.UsesSharedKey)
	} else {
		err = inboxtx.PeekRow(ctx, s.db, "find_key_head", []any{queue, p.OrderingKey}, &lane.FirstMessageID)
	}
	if err != nil {
		return lane, err
	}
	if !lane.UsesSharedKey {
		return lane, nil
	}

	// Both kinds of keys are in use. Give the topic's key to p and to the stored messages, and find its head.
	p.OrderingKey = details.TopicKey
	lane.FirstMessageID = ""
	err = s.db.InNewTx(ctx, func(ctx context.Context) error {
		if _, err := s.db.Exec(ctx, "merge_keys", queue, details.TopicKey, topic); err != nil {
			return err
		}

		_, err := s.db.Row(ctx, "find_key_head", []any{queue, details.TopicKey}, &lane.FirstMessageID)
		return err
	})

	return lane, err
}

// findRecordLane is findLane for a record of a partitioned topic, whose ordering key is one of keys. It gives p the key
// that the stored messages use: keys.Record while the retry queue has that key, and otherwise keys.Partition while the
// retry queue has that one. If it has neither, p keeps its key. No row changes.
func (s *Keeper) findRecordLane(
	ctx context.Context,
	p *delivery.Postponed,
	keys delivery.RecordKeys,
) (head string, err error) {
	// useKey gives p the key, and sets head to that key's head. It also reports whether the retry queue has the other
	// key.
	useKey := func(key, other string) (hasOther bool, err error) {
		p.OrderingKey = key
		args := []any{rowformat.RetryQueue(p.Key.Consumer), key, record.StoredTopic(p.Topic), other}
		err = inboxtx.PeekRow(ctx, s.db, "find_topic_head", args, &head, &hasOther)
		return hasOther, err
	}

	if p.OrderingKey == keys.Record {
		hasPartitionKey, err := useKey(keys.Record, keys.Partition)
		if err != nil {
			return head, err
		}
		if !hasPartitionKey {
			return head, nil
		}
	}

	hasRecordKey, err := useKey(keys.Partition, keys.Record)
	if err != nil {
		return head, err
	}
	if hasRecordKey {
		_, err = useKey(keys.Record, keys.Partition)
	}

	return head, err
}

// Lane tells the stages what Behind would make p wait for, without storing p. Like Behind, it can merge the
// ordering keys of stored messages.
func (s *Keeper) Lane(ctx context.Context, p delivery.Postponed, details delivery.Details) (delivery.Lane, error) {
	lane, err := s.findLane(ctx, &p, details)
	lane.Key = p.OrderingKey
	return lane, err
}

// MergeKeysAndCheckHead checks the order before a message's first delivery from the retry queue. A replay enters that
// queue with its old ordering key, and without the merge that Behind performs, so it could overtake messages of its
// topic with the other kind of key. MergeKeysAndCheckHead performs the merge, and returns false if another
// message is then the head.
func (s *Keeper) MergeKeysAndCheckHead(ctx context.Context, claim *rowclaim.Claim, e *queue.Envelope, topicKey string) (bool, error) {
	if !claim.InRetryQueue || claim.FailedBefore || e.OrderingKey == "" || topicKey == "" {
		return true, nil
	}

	p := delivery.Postponed{Key: claim.Key, Topic: e.Topic, OrderingKey: e.OrderingKey}
	lane, err := s.Lane(ctx, p, delivery.Details{TopicKey: topicKey})
	if err != nil {
		return false, err
	}

	mustWait := lane.UsesSharedKey && lane.FirstMessageID != claim.Key.MessageID
	return !mustWait, nil
}
