package purge

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// A store's Purge method deletes one chunk per call, and is called again while the chunks are full. Those calls are
// a "series". This file carries a cursor for each kind of row from one call to the next, so that a chunk does not
// search the part of the index that the previous chunks have emptied.

// drainedSkipTime is how long a kind without expired rows is skipped while other kinds have full chunks.
const drainedSkipTime = time.Second

// A Kind is a set of rows with one retention, such as dead messages.
type Kind struct {
	Name string
	Age  time.Duration // the retention; the rows are retained indefinitely if it is not positive
	// Delete deletes a chunk in a separate transaction, and returns the number of rows.
	Delete func(context.Context, *Chunk) (int64, error)
	// Oldest is the statement that finds the oldest deletable row. Args are its additional arguments.
	Oldest string
	Args   []any
}

// A Series holds a store's cursors between calls of its Purge method. A series of calls ends with
// the first call that fails or deletes less than its limit. The zero value is ready to use.
type Series struct {
	mu         sync.Mutex
	inProgress bool                    // the last call did not end the series, so the next one uses its cursors
	progress   map[string]kindProgress // by kind
}

// kindProgress is the state of one kind within a series.
type kindProgress struct {
	next      Cursor    // the start of the next chunk
	drainedAt time.Time // when the latest chunk ended, if it was not full; otherwise zero
}

// Purge deletes up to limit rows of each kind, and returns their total number. If that is less than limit, every
// deletable row that had expired before the call is deleted.
//
// It moves each kind's cursor, and records whether the series continues. The first call of a series resets the cursors,
// so that it searches from the oldest row.
func (s *Series) Purge(ctx context.Context, kinds []Kind, limit int) (total int64, err error) {
	s.mu.Lock()
	if !s.inProgress {
		s.progress = map[string]kindProgress{}
	}
	s.mu.Unlock()

	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.inProgress = err == nil && total >= int64(limit)
	}()

	type task struct {
		Kind
		Chunk
	}

	// run deletes one chunk for each task, and adds to total. A task that started at a cursor has not seen the rows
	// before that cursor, so run also adds it to resumed, prepared for a second run from the start.
	var resumed []task
	run := func(tasks []task) error {
		for _, t := range tasks {
			n, err := s.deleteChunk(ctx, t.Kind, &t.Chunk)
			if err != nil {
				return fmt.Errorf("purge %s rows: %w", t.Name, err)
			}
			total += n

			if t.From != (Cursor{}) {
				// The second run may delete only what is left of this kind's limit. It keeps the first run's cutoff, so
				// that newly expired rows cannot prolong the series.
				t.From = Cursor{}
				t.Limit -= int(n)
				resumed = append(resumed, t)
			}
		}

		return nil
	}

	// A kind rests if it has recently run out of expired rows, because querying it with every chunk of another kind
	// would find almost nothing. A resting kind still runs before the series ends.
	var busy, resting []task
	for _, kind := range kinds {
		if kind.Age <= 0 {
			continue
		}

		p := s.progressOf(kind.Name)
		t := task{Kind: kind, Chunk: Chunk{Age: kind.Age, Limit: limit, From: p.next}}
		if time.Since(p.drainedAt) < drainedSkipTime {
			resting = append(resting, t)
		} else {
			busy = append(busy, t)
		}
	}

	// Once the total reaches the limit, the store's caller calls again, so the remaining steps can wait for that call.
	if err := run(busy); err != nil {
		return total, err
	}
	if total >= int64(limit) {
		return total, nil
	}

	if err := run(resting); err != nil {
		return total, err
	}
	if total >= int64(limit) {
		return total, nil
	}

	// Before the series ends, delete the rows behind the cursors. These were locked, protected or not
	// yet committed when their chunk ran.
	err = run(resumed)
	return total, err
}

// deleteChunk deletes one chunk, and then moves the kind's cursor past it. If the chunk was not full, deleteChunk also
// records the time, from which the kind rests for drainedSkipTime.
func (s *Series) deleteChunk(ctx context.Context, kind Kind, c *Chunk) (int64, error) {
	n, err := kind.Delete(ctx, c)
	if err != nil {
		return 0, err
	}

	p := kindProgress{next: c.Next}
	if n < int64(c.Limit) {
		p.drainedAt = time.Now()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.progress[kind.Name] = p
	return n, nil
}

// progressOf returns a copy of the state of kind in the latest series, or the zero value if it has none. It locks s.mu.
func (s *Series) progressOf(kind string) kindProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress[kind]
}

// Retention holds the retention periods of both stores.
type Retention struct{ Processed, Stored, Forwarded, Dead time.Duration }

// A Probe measures a store's purge lag under the given retention periods; see [Series.Lag].
type Probe func(context.Context, Retention) (time.Duration, error)

// For binds p to the retention periods in retention, which gives the form that [Loop.Lag] needs. p is nil for a store
// that cannot measure its lag, and the returned function then reports 0.
func (p Probe) For(retention Retention) func(context.Context) (time.Duration, error) {
	return func(ctx context.Context) (time.Duration, error) {
		if p == nil {
			return 0, nil
		}
		return p(ctx, retention)
	}
}

// Lag returns how far the oldest deletable row is past its retention, or 0 if it finds no such row. It reads in a new
// transaction. The search starts at each kind's cursor, so that it skips the index entries of the rows that the purge
// has deleted. It therefore does not see a row that the purge has left behind a cursor.
func (s *Series) Lag(ctx context.Context, db *sqlrun.Runner, kinds []Kind) (lag time.Duration, err error) {
	// db runs purge.sql. A custom dialect without that file cannot measure the lag.
	if !db.Has("clock") {
		return 0, nil
	}

	err = db.Read(ctx, func(ctx context.Context) error {
		lag = 0 // the transaction may be retried

		var now int64
		if _, err := db.Row(ctx, "clock", nil, &now); err != nil {
			return err
		}

		for _, kind := range kinds {
			if kind.Age <= 0 {
				continue
			}

			cutoff := now - kind.Age.Microseconds()
			args := append([]any{cutoff, s.progressOf(kind.Name).next.At}, kind.Args...)

			// oldest keeps this value, which means no lag, if there is no row or no such statement.
			oldest := cutoff
			_, err := db.Row(ctx, db.Choose(kind.Oldest), args, &oldest)
			lag = max(lag, time.UnixMicro(cutoff).Sub(time.UnixMicro(oldest)))
			if err != nil {
				return err
			}
		}

		return nil
	})

	return lag, err
}
