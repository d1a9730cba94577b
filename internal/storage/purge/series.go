package purge

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A store's Purge method deletes one chunk per call, and is called again while the chunks are full. Those calls are
// a "series". This file carries a cursor for each kind of row from one call to the next, so that a chunk does not
// search the part of the index that the previous chunks have emptied.

// drainedSkipTime is how long a kind without expired rows is skipped while other kinds have full chunks.
const drainedSkipTime = time.Second

// A Kind is a set of rows with one retention, such as dead messages.
type Kind struct {
	Name      string
	Retention time.Duration // the age at which a row expires; rows are retained indefinitely if it is not positive
	// Delete deletes a chunk in a separate transaction, and returns the number of rows.
	Delete DeleteFunc
	// OldestStatement is the statement that returns the time of the oldest deletable row, for [Series.Lag]. It searches
	// between two times, its first arguments: the cutoff of the retention and the cursor. Args are its further
	// arguments.
	OldestStatement string
	Args            []any
}

// A Series holds a store's cursors between calls of its Purge method. A series of calls ends with
// the first call that fails or deletes less than its limit. The zero value is ready to use.
type Series struct {
	mu         sync.Mutex
	inProgress bool                    // the last call did not end the series, so the next one uses its cursors
	progress   map[string]kindProgress // by kind
}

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

	active, drained := s.chunkTasks(kinds, limit)

	var rescans []chunkTask
	for _, tasks := range [][]chunkTask{active, drained} {
		deleted, newRescans, err := s.runTasks(ctx, tasks)
		total += deleted
		if err != nil {
			return total, err
		}

		// Once the total reaches the limit, the store's caller calls again, so the drained kinds and the rescans can
		// wait for that call.
		if total >= int64(limit) {
			return total, nil
		}

		rescans = append(rescans, newRescans...)
	}

	// Before the series ends, delete the rows behind the cursors. These were locked, not yet deletable or not yet
	// committed when their chunk ran.
	deleted, _, err := s.runTasks(ctx, rescans)
	return total + deleted, err
}

// A chunkTask is the next chunk to delete of one kind.
type chunkTask struct {
	kind  Kind
	chunk Chunk
}

// chunkTasks returns a task for each kind that expires, starting at its cursor. A kind is drained if it has recently
// run out of expired rows. Querying such a kind with every chunk of another kind would find almost nothing, so Purge
// runs the drained tasks only if the active ones stay below the limit.
func (s *Series) chunkTasks(kinds []Kind, limit int) (active, drained []chunkTask) {
	for _, kind := range kinds {
		if kind.Retention <= 0 {
			continue
		}

		progress := s.progressOf(kind.Name)
		task := chunkTask{kind: kind, chunk: Chunk{Retention: kind.Retention, Limit: limit, From: progress.next}}
		if time.Since(progress.drainedAt) < drainedSkipTime {
			drained = append(drained, task)
		} else {
			active = append(active, task)
		}
	}

	return active, drained
}

// runTasks deletes the chunk of each task. A task that started at a cursor has not seen the rows before that cursor, so
// rescans has a task that searches its kind again from the oldest row.
func (s *Series) runTasks(ctx context.Context, tasks []chunkTask) (deleted int64, rescans []chunkTask, err error) {
	for _, task := range tasks {
		n, err := s.deleteChunk(ctx, task.kind, &task.chunk)
		if err != nil {
			return deleted, nil, fmt.Errorf("purge %s rows: %w", task.kind.Name, err)
		}
		deleted += n

		startedAtCursor := task.chunk.From != (Cursor{})
		if startedAtCursor {
			// The rescan may delete only what is left of this kind's limit. It keeps the chunk's cutoff, so that newly
			// expired rows cannot prolong the series.
			task.chunk.From = Cursor{}
			task.chunk.Limit -= int(n)
			rescans = append(rescans, task)
		}
	}

	return deleted, rescans, nil
}

// deleteChunk deletes one chunk, and then moves the kind's cursor past it. If the chunk was not full, deleteChunk also
// records the time, from which the kind counts as drained for drainedSkipTime.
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
type Retention struct {
	Processed, Stored, Forwarded, Dead, Failures time.Duration

	DeadScope *Scope // the consumers to which Dead applies in the inbox
}

// A Scope limits a retention to some consumers. A nil Scope includes all of them.
type Scope struct{ Consumers []string }

// A LagFunc measures a store's purge lag under the given retention periods; see [Series.Lag].
type LagFunc func(context.Context, Retention) (time.Duration, error)

// WithRetention binds p to retention, which gives the form that [Loop.Lag] needs.
func (p LagFunc) WithRetention(retention Retention) func(context.Context) (time.Duration, error) {
	return func(ctx context.Context) (time.Duration, error) { return p(ctx, retention) }
}

// Lag returns how far the oldest deletable row is past its retention, or 0 if it finds no such row. It reads in a new
// transaction. The search starts at each kind's cursor, so that it skips the index entries of the rows that the purge
// has deleted. It therefore does not see a row that the purge has left behind a cursor.
func (s *Series) Lag(ctx context.Context, db *sqlrun.Runner, kinds []Kind) (lag time.Duration, err error) {
	err = db.InReadTx(ctx, func(ctx context.Context) error {
		lag = 0 // the transaction may be retried

		var now int64
		if _, err := db.Row(ctx, "read_clock", nil, &now); err != nil {
			return err
		}

		for _, kind := range kinds {
			if kind.Retention <= 0 {
				continue
			}

			cutoff := now - kind.Retention.Microseconds()
			args := append([]any{cutoff, s.progressOf(kind.Name).next.At}, kind.Args...)

			// oldest keeps this value, which means no lag, if there is no row.
			oldest := cutoff
			_, err := db.Row(ctx, kind.OldestStatement, args, &oldest)
			lag = max(lag, time.UnixMicro(cutoff).Sub(time.UnixMicro(oldest)))
			if err != nil {
				return err
			}
		}

		return nil
	})

	return lag, err
}
