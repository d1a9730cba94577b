package outboxstore

import (
	"context"
	"fmt"
	"time"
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
	var total int64
	for _, kind := range policy.kinds() {
		if kind.age <= 0 {
			continue
		}
		var deleted int64
		err := s.own(ctx, func(ctx context.Context) error {
			conn, err := s.work.StoreConn(ctx)
			if err != nil {
				return err
			}
			deleted, err = conn.Exec(ctx, s.sql["purge"], string(kind.state), kind.age.Microseconds(), policy.chunk())
			return err
		})
		if err != nil {
			return total, fmt.Errorf("outboxstore: purge %s rows: %w", kind.state, err)
		}
		total += deleted
	}
	if err := s.purgeMarks(ctx, policy.chunk()); err != nil {
		return total, fmt.Errorf("outboxstore: purge marks: %w", err)
	}
	return total, s.purgeHistory(ctx, policy, total)
}

// purgeNumbers deletes used sequence numbers on databases that allocate them from a table (MySQL).
// That table gains a row with each append, so it must be purged regardless of the retention policy.
func (s *Store) purgeNumbers(ctx context.Context, chunk int) error {
	for deleted := int64(chunk); s.sql["purge_numbers"] != "" && deleted >= int64(chunk); {
		err := s.own(ctx, func(ctx context.Context) error {
			conn, err := s.work.StoreConn(ctx)
			if err != nil {
				return err
			}
			deleted, err = conn.Exec(ctx, s.sql["purge_numbers"], chunk)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
