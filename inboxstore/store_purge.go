package inboxstore

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Retention says how long rows are kept, by the database's clock. The zero value keeps everything.
type Retention struct {
	// Processed is how long handled messages are remembered; 0 and negative: for ever. In that time a
	// redelivery is recognised as a duplicate, so it must be longer than the longest time after which a
	// message may come again: a broker's redelivery, a replay from a dead-letter queue, a consumer that was down.
	Processed time.Duration
	// Stored is how long accepted messages keep their payload once they are handled; 0 and negative: for ever.
	// What is accepted and not handled is never purged by age.
	Stored time.Duration
	// Dead is how long dead messages are kept; 0 and negative: for ever. Failures of deliveries are counted
	// for as long, and at least for Processed.
	Dead time.Duration
}

// failures is how long failed deliveries are counted. A message may wait for its next try meanwhile.
func (r Retention) failures() time.Duration {
	if r.Dead <= 0 {
		return 0
	}
	return max(r.Dead, r.Processed)
}

// Purge deletes at most limit rows of each kind that are older than their retention, in a
// transaction of its own, and returns how many it deleted. Several processes may purge at once:
// they pass over each other's rows. Call it until it returns less than limit.
// A handled message is remembered beyond its retention while a dead or retrying message has its idempotency key.
func (s *Store) Purge(ctx context.Context, keep Retention, limit int) (int64, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	for deleted := int64(limit); s.has("purge_numbers") && deleted > 0 && deleted >= int64(limit); { // see outboxstore.Store.Purge
		err := s.own(ctx, func(ctx context.Context) (err error) {
			deleted, err = s.exec(ctx, "purge_numbers", limit)
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("inboxstore: purge of numbers: %w", err)
		}
	}
	var total int64
	for _, kind := range []struct {
		name  string
		age   time.Duration
		purge func(ctx context.Context, age int64) (int64, error)
	}{
		{"processed", keep.Processed, func(ctx context.Context, age int64) (int64, error) { return s.purgeProcessed(ctx, age, limit) }},
		{"stored", keep.Stored, func(ctx context.Context, age int64) (int64, error) {
			return s.exec(ctx, "purge_stored", "processed", age, limit)
		}},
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
			return total, fmt.Errorf("inboxstore: purge of %s rows: %w", kind.name, err)
		}
		total += n
	}
	return total, nil
}

// purgeProcessed deletes the inbox rows of messages that were handled, and with them their failures and dead copies of
// before: they would be listed as dead again, and a replay would handle the message twice.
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
	err := s.each(ctx, "purge", []any{age, limit}, func(scan func(...any) error) error {
		var m wireMessage
		err := scan(&m.Consumer, &m.ID)
		gone = append(gone, m)
		return err
	})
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
