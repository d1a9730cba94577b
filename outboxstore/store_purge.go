package outboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/purge"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// PurgePolicy sets the retention of published and dead rows for [Store.Purge]. Ages are measured on
// the database clock. The zero value deletes no messages. This differs from the router's Retention,
// where 0 selects a default.
type PurgePolicy struct {
	// Forwarded is the retention of published rows. If it is 0 or negative, they are kept
	// indefinitely. Duplicates of a published message are detected only while its row is retained.
	Forwarded time.Duration
	// Dead is the retention of dead rows. If it is 0 or negative, the rows are kept indefinitely.
	Dead time.Duration
	// Chunk is the maximum number of published rows, and separately of dead rows, that one call
	// deletes. If it is 0 or negative, it defaults to 1,000.
	Chunk int
}

func (p PurgePolicy) kinds() []purgeKind {
	return []purgeKind{{Forwarded, p.Forwarded}, {Dead, p.Dead}}
}

func (p PurgePolicy) chunk() int {
	if p.Chunk <= 0 {
		return 1000
	}
	return p.Chunk
}

type purgeKind struct {
	state State
	age   time.Duration
}

// Purge deletes published and dead rows whose retention has expired, and returns the number
// deleted. One call deletes at most policy.Chunk rows of each state, in separate transactions. To
// delete all expired rows, call it repeatedly until it returns less than the chunk size.
//
// Each of these calls continues where the previous one ended, so use the same Store for all of them.
// The last call also deletes the rows that earlier calls had to skip.
//
// Canceled rows have the retention of published rows.
//
// Purge also deletes activity counts after 7 days, and the errors of failed attempts after the
// retention of dead messages, or after 30 days if that is indefinite. The result omits these rows.
//
// Several processes can purge concurrently. Each skips the rows that another has locked.
func (s *Store) Purge(ctx context.Context, policy PurgePolicy) (int64, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}
	if err := s.purgeNumbers(ctx, policy.chunk()); err != nil {
		return 0, fmt.Errorf("outboxstore: purge sequence numbers: %w", err)
	}
	total, err := s.purges.Purge(ctx, s.purgeKinds(policy), policy.chunk())
	if err != nil {
		return total, fmt.Errorf("outboxstore: %w", err)
	}
	if err := s.purgeMarks(ctx, policy.chunk(), total < int64(policy.chunk())); err != nil {
		return total, fmt.Errorf("outboxstore: purge marks: %w", err)
	}
	if err := s.purgeUnclassified(ctx, policy.chunk(), total < int64(policy.chunk())); err != nil {
		return total, fmt.Errorf("outboxstore: purge counts of unclassified errors: %w", err)
	}
	if s.queue == nil {
		if err := s.optional.errors.Purge(ctx, policy.chunk(), total < int64(policy.chunk())); err != nil {
			return total, fmt.Errorf("outboxstore: purge publish errors: %w", err)
		}
	}
	return total, s.purgeHistory(ctx, policy, total)
}

func (s *Store) purgeKinds(policy PurgePolicy) (kinds []purge.Kind) {
	for _, kind := range policy.kinds() {
		state := string(kind.state)
		kinds = append(kinds, purge.Kind{
			Name: state, Age: kind.age, Oldest: "oldest_outbox", Args: []any{state},
			Delete: func(ctx context.Context, c *purge.Chunk) (int64, error) { return s.purgeChunk(ctx, c, state) },
		})
	}
	return kinds
}

// purgeChunk deletes expired rows in the given state, in a separate transaction.
func (s *Store) purgeChunk(ctx context.Context, c *purge.Chunk, state string) (deleted int64, err error) {
	err = s.runner().Own(ctx, func(ctx context.Context) (err error) {
		if s.purgeSQL != nil && s.purgeSQL.Has("delete_outbox") {
			deleted, err = c.Delete(ctx, s.purgeSQL, "delete_outbox", c.From.Seq, state)
			return err
		}
		deleted, err = s.db.Exec(ctx, "purge", state, c.Age.Microseconds(), c.Limit)
		return err
	})
	return deleted, err
}

// purgeLag returns how far the oldest deletable row is past its retention.
func (s *Store) purgeLag(ctx context.Context, keep purge.Retention) (lag time.Duration, err error) {
	err = s.runner().Own(ctx, func(ctx context.Context) (err error) {
		lag, err = s.purges.Lag(ctx, s.purgeSQL, s.purgeKinds(PurgePolicy{Forwarded: keep.Forwarded, Dead: keep.Dead}))
		return err
	}, uow.ReadOnly())
	return lag, err
}

// purgeNumbers deletes used sequence numbers on databases that allocate them from a table (MySQL).
// That table gains a row with each append, so it must be purged regardless of the retention policy.
func (s *Store) purgeNumbers(ctx context.Context, chunk int) error {
	for deleted := int64(chunk); s.db.Has("purge_numbers") && deleted >= int64(chunk); {
		err := s.runner().Own(ctx, func(ctx context.Context) (err error) {
			deleted, err = s.db.Exec(ctx, "purge_numbers", chunk)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// purgeHistory deletes expired activity counts and attempt errors. It waits for the last call of a
// series of purges, which is the call that has deleted less than a chunk.
func (s *Store) purgeHistory(ctx context.Context, policy PurgePolicy, deleted int64) error {
	if s.queue != nil || deleted >= int64(policy.chunk()) {
		return nil
	}
	if err := s.optional.history.Purge(ctx, policy.Dead, policy.chunk()); err != nil {
		return fmt.Errorf("outboxstore: purge history: %w", err)
	}
	return nil
}
