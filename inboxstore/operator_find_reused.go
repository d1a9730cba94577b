package inboxstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

const (
	// reusedListed is the most "reused-" IDs that Find lists for one consumer.
	reusedListed = 100
	// reusedExamined is the most "reused-" rows of a queue that are searched for rows in row format 3.
	reusedExamined = 1000
)

// reusedOf returns the "reused-" IDs under which other payloads with the given ID are stored, up to
// limit for each consumer. An empty consumer selects all consumers.
func (s *Store) reusedOf(ctx context.Context, consumer, id string, limit int) ([]holder, error) {
	if !s.has("reused_queues") || !s.has("find_reused") {
		return nil, nil
	}
	queues, err := s.consumers(ctx, "reused_queues")
	if err != nil {
		return nil, err
	}
	var found []holder
	from, to := ident.ReusedRange(id)
	for _, queue := range queues {
		owner, _ := rowformat.OriginalOwner(rowformat.Consumer(queue))
		if consumer != "" && consumer != owner {
			continue
		}
		args := []any{queue, from, to, limit, rowformat.HeaderUUID(id), reusedExamined}
		err := s.runner().Each(ctx, "find_reused", args, func(scan func(...any) error) error {
			var rowID string
			var payload []byte
			key := inbox.Key{MessageID: id}
			if err := scan(&rowID, &key.IdempotencyKey, &payload); err != nil {
				return err
			}
			// The UUID alone is no proof, because a MessageID function can give the message another ID.
			if ident.IsReusedOf(rowID, id) || rowID == ident.FormerReusedID(key, payload) {
				found = append(found, holder{owner, rowID})
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return firstOfEach(found, limit), nil
}

// firstOfEach sorts the messages, and returns up to limit distinct messages of each consumer.
func firstOfEach(messages []holder, limit int) []holder {
	slices.SortFunc(messages, func(a, b holder) int { return cmp.Or(cmp.Compare(a.consumer, b.consumer), cmp.Compare(a.id, b.id)) })
	counts := map[string]int{}
	return slices.DeleteFunc(slices.Compact(messages), func(m holder) bool {
		counts[m.consumer]++
		return counts[m.consumer] > limit
	})
}
