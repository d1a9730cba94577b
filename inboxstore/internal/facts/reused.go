package facts

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file finds the rows of inbox_stored that belong to a message ID, but are stored under a derived ID. Find,
// Reschedule and Erase would otherwise miss them. There are two kinds:
//   - A copy has an ID of the form "ID#DIGEST". It holds a delivery that could not share the row of its ID without
//     the risk of losing a message.
//   - A "reused-" row is a dead letter with a different payload, which a producer has sent under an ID that was
//     already in use.

const (
	// MaxReusedListed is the most "reused-" IDs that Find lists for one consumer.
	MaxReusedListed = 100
	// maxReusedExamined limits the search for "reused-" rows in the older row format 3. Their IDs do not show which ID
	// they derive from, so they must be read one by one. At most this many rows of each queue are examined.
	maxReusedExamined = 1000
)

// FindReused returns the "reused-" IDs under which other payloads with the given ID are stored, up to
// limit for each consumer. An empty consumer selects all consumers.
func (s *Reader) FindReused(ctx context.Context, consumer, id string, limit int) ([]Ref, error) {
	// Only the queues that have at least one "reused-" row are searched.
	queues, err := inboxtx.QueryNames(ctx, s.db, "list_reused_queues")
	if err != nil {
		return nil, err
	}

	var found []Ref
	from, to := ident.ReusedRange(id)
	for _, queue := range queues {
		// The queue can also hold the originals of edited messages, under a name derived from their consumer's.
		owner, _ := rowformat.OriginalOwner(rowformat.Consumer(queue))
		if consumer != "" && consumer != owner {
			continue
		}

		// find_reused returns up to limit rows whose IDs are in the range [from, to). It also examines the queue's first
		// maxReusedExamined "reused-" rows, and returns those outside that range whose header has id as its UUID. Only
		// these come with an idempotency key and a payload.
		args := []any{queue, from, to, limit, rowformat.HeaderUUID(id), maxReusedExamined}
		err := s.db.Each(ctx, "find_reused", args, func(scan sqlrun.Scan) error {
			var rowID string
			var payload []byte
			key := inbox.Key{MessageID: id}
			if err := scan(&rowID, &key.IdempotencyKey, &payload); err != nil {
				return err
			}

			// A current "reused-" ID shows which ID it derives from. The statement finds rows of an older format by
			// the UUID in their header, which is no proof, because a MessageID function can give a message another
			// ID than its UUID. For those rows, the old form of the ID is computed again and compared.
			if ident.IsReusedOf(rowID, id) || rowID == ident.FormerReusedID(key, payload) {
				found = append(found, Ref{Consumer: owner, Id: rowID})
			}

			return nil
		})
		if err != nil {
			return nil, err
		}
	}

	return limitPerConsumer(found, limit), nil
}

// limitPerConsumer sorts the messages, and returns up to limit distinct messages of each consumer.
func limitPerConsumer(messages []Ref, limit int) []Ref {
	slices.SortFunc(messages, CompareRefs)

	counts := map[string]int{}
	return slices.DeleteFunc(slices.Compact(messages), func(m Ref) bool {
		counts[m.Consumer]++
		return counts[m.Consumer] > limit
	})
}
