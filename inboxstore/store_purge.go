package inboxstore

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Retention specifies how long [Store.Purge] keeps rows, measured by the database's clock. A zero
// or negative duration keeps the rows indefinitely, so the zero value keeps all messages.
type Retention struct {
	// Processed is how long the inbox row of a processed message is kept. Duplicates are detected
	// only during this period. It must exceed the longest delay after which a message can arrive
	// again, for example through a broker's redelivery, a replay from a dead-letter queue, or a
	// consumer that was offline.
	Processed time.Duration
	// Stored is how long an accepted message and its payload are kept after the message is
	// processed or canceled. An accepted message that is unfinished is never purged.
	Stored time.Duration
	// Dead is how long dead messages are kept. It also affects the failure counts of messages: a
	// count is kept for the greater of Dead and Processed, and is never purged if Dead is zero or
	// negative.
	Dead time.Duration
}

// failures returns how long failure counts are kept: 0 (indefinitely) if r.Dead is not positive,
// and otherwise the longer of r.Dead and r.Processed. Deleting a count too early would reset the
// attempts of a message that is still retrying.
func (r Retention) failures() time.Duration {
	if r.Dead <= 0 {
		return 0
	}
	return max(r.Dead, r.Processed)
}

// Purge deletes rows that are older than their retention, and returns the total number deleted. It
// deletes at most limit rows of each kind (inbox rows, processed stored messages, dead messages and
// failure counts), each kind in a separate transaction. Call it repeatedly until it returns less
// than limit.
//
// A canceled or erased message loses its content after [Retention.Stored], which counts as a
// deleted row. It is reported as canceled or erased until its inbox row is deleted.
//
// Purge also deletes activity counts after 7 days, and the errors of failed attempts after the
// retention of dead messages, or after 30 days if that is indefinite. The result omits these rows.
//
// Several processes can purge concurrently; each skips the rows that another has locked.
//
// The inbox row of a processed message is kept beyond its retention while a dead or retrying
// message has the same idempotency key. A later replay or retry of that message is then still
// skipped as a duplicate.
func (s *Store) Purge(ctx context.Context, keep Retention, limit int) (int64, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	// Delete used sequence numbers, as outboxstore.Store.Purge does.
	for deleted := int64(limit); s.has("purge_numbers") && deleted > 0 && deleted >= int64(limit); {
		err := s.own(ctx, func(ctx context.Context) (err error) {
			deleted, err = s.exec(ctx, "purge_numbers", limit)
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("inboxstore: purge sequence numbers: %w", err)
		}
	}
	var total int64
	for _, kind := range []struct {
		name  string
		age   time.Duration
		purge func(ctx context.Context, age int64) (int64, error)
	}{
		{"processed", keep.Processed, func(ctx context.Context, age int64) (int64, error) { return s.purgeProcessed(ctx, age, limit) }},
		{"stored", keep.Stored, func(ctx context.Context, age int64) (int64, error) { return s.purgeStored(ctx, age, limit) }},
		{"dead", keep.Dead, func(ctx context.Context, age int64) (int64, error) {
			return s.exec(ctx, "purge_stored", "dead", age, limit)
		}},
		{"failure", keep.failures(), func(ctx context.Context, age int64) (int64, error) { return s.exec(ctx, "purge_failures", age, limit) }},
	} {
		if kind.age <= 0 {
			continue
		}
		var n int64
		err := s.own(ctx, func(ctx context.Context) (err error) {
			n, err = kind.purge(ctx, kind.age.Microseconds())
			return err
		})
		if err != nil {
			return total, fmt.Errorf("inboxstore: purge %s rows: %w", kind.name, err)
		}
		total += n
	}
	if max(keep.Processed, keep.Stored, keep.Dead) > 0 {
		if err := s.optional.sweeper.Sweep(ctx, s.optional.cancel, limit); err != nil {
			return total, fmt.Errorf("inboxstore: purge marks: %w", err)
		}
	}
	return total, s.purgeHistory(ctx, keep, limit, total)
}

// purgeProcessed deletes expired inbox rows together with the failure counts, dead rows and retries
// of the same messages. A dead message that was later redelivered and processed still has a dead
// row. Without the inbox row, that dead row could be replayed and processed a second time.
func (s *Store) purgeProcessed(ctx context.Context, age int64, limit int) (int64, error) {
	type wireMessage struct {
		Consumer string `json:"consumer"`
		ID       string `json:"id"`
	}
	if s.has("before_purge") {
		if err := s.each(ctx, "before_purge", nil, func(func(...any) error) error { return nil }); err != nil {
			return 0, err
		}
	}
	var gone []wireMessage
	var keys []inbox.Key
	err := s.each(ctx, "purge", []any{age, limit}, func(scan func(...any) error) error {
		var m wireMessage
		err := scan(&m.Consumer, &m.ID)
		gone, keys = append(gone, m), append(keys, inbox.Key{Consumer: m.Consumer, MessageID: m.ID})
		return err
	})
	if err == nil {
		err = s.restoreProtected(ctx, keys, len(gone) < limit)
	}
	if err != nil || len(gone) == 0 {
		return 0, err
	}
	list, err := json.Marshal(gone)
	if err != nil {
		return 0, err
	}
	if _, err := s.exec(ctx, "purge_rest", string(list)); err != nil {
		return 0, err
	}
	if s.has("purge_waiting") {
		if _, err := s.exec(ctx, "purge_waiting", string(list), rowformat.RetrySuffix); err != nil {
			return 0, err
		}
	}
	return int64(len(gone)), s.second(ctx, "purge_rest_failures", string(list))
}
