package outboxstore

import (
	"context"
	"errors"
	"fmt"
)

// RetryNow makes scheduled and retrying rows due immediately. A row keeps its position within its
// ordering key. Rows that are already due, leased, published or dead are skipped and not counted as
// changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	if s.sql["hasten"] == "" {
		return Changed{}, fmt.Errorf("outboxstore: RetryNow requires the file hasten.sql, which dialect %s does not have: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	changed, err := s.operate(ctx, "hasten", seqs)
	if changed.Changed > 0 {
		s.wakeEverywhere(ctx)
	}
	return changed, err
}
