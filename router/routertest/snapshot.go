package routertest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file reads the application's tables and the outbox for a rehearsal.

// maxComparedRows is the size above which a table is skipped. A rehearsal reads each table up to six times per commit.
const maxComparedRows = 50_000

// snapshot describes the data at one moment, as one connection sees it.
type snapshot struct {
	tables   []table             // the tables that were read
	contents map[string]contents // of those tables, by quoted name

	outboxStart int64            // the highest row number in the outbox before the delivery
	outbox      map[int64]string // the topics of the later outbox rows, by row number
}

// contents has the checksums of a table. They are sums of hashes, so the order of the rows does not matter.
type contents struct {
	rows       int
	sum        uint64            // of the rows
	stableSum  uint64            // of the rows without their volatile columns
	columnSums map[string]uint64 // of each column that is not volatile, by name
}

// differs reports whether both snapshots have read t, and have found different rows.
func (s snapshot) differs(other snapshot, t table) bool {
	own, inOwn := s.contents[t.quoted]
	others, inOther := other.contents[t.quoted]
	return inOwn && inOther && own.sum != others.sum
}

// outboxAddedTo counts the outbox rows that other lacks, by topic.
func (s snapshot) outboxAddedTo(other snapshot) map[string]int {
	added := map[string]int{}
	for seq, topic := range s.outbox {
		if _, known := other.outbox[seq]; !known {
			added[topic]++
		}
	}
	return added
}

// queryFunc runs a query, and calls scan for each row.
type queryFunc func(query string, scan func(uow.Rows) error) error

// readFirstSnapshot reads the committed data before a delivery.
func (h *Harness) readFirstSnapshot() (snapshot, error) {
	var outboxStart int64
	query := h.Work.Dialect().Rewrite("SELECT coalesce(max(seq), 0) FROM outbox_messages")
	if err := h.queryCommitted(query, func(rows uow.Rows) error { return rows.Scan(&outboxStart) }); err != nil {
		return snapshot{}, err
	}

	return h.readCommitted(outboxStart)
}

// readCommitted reads the committed data. It lists the tables again, because a handler can create one.
func (h *Harness) readCommitted(outboxStart int64) (snapshot, error) {
	tables, err := h.listTables()
	if err != nil {
		return snapshot{}, err
	}

	return h.readSnapshot(h.queryCommitted, h.rehearser.exempt.removeExempt(tables), outboxStart)
}

// readInTransaction reads the tables and the outbox in the transaction of ctx. It reads nothing if that transaction
// belongs to another unit of work, which can be on another database.
func (h *Harness) readInTransaction(ctx context.Context, tables []table, outboxStart int64) (snapshot, error) {
	if _, err := h.Work.Conn(ctx); errors.Is(err, uow.ErrNoTransaction) {
		return snapshot{}, nil
	}

	// Some drivers close the connection if the handler's timeout cancels a query.
	ctx = context.WithoutCancel(ctx)

	// Each query has a savepoint, so that its failure leaves the transaction usable.
	inSavepoint := func(query string, scan func(uow.Rows) error) error {
		return h.Work.Do(ctx, func(ctx context.Context) error { return h.queryIn(ctx, query, scan) })
	}
	return h.readSnapshot(inSavepoint, tables, outboxStart)
}

// readSnapshot reads the outbox and the tables. It logs and omits a table that it cannot compare.
func (h *Harness) readSnapshot(run queryFunc, tables []table, outboxStart int64) (snapshot, error) {
	s := snapshot{contents: map[string]contents{}, outboxStart: outboxStart, outbox: map[int64]string{}}

	query := h.Work.Dialect().Rewrite(fmt.Sprintf("SELECT seq, topic FROM outbox_messages WHERE seq > %d", outboxStart))
	err := run(query, func(rows uow.Rows) error {
		var seq int64
		var topic string
		if err := rows.Scan(&seq, &topic); err != nil {
			return err
		}

		s.outbox[seq] = topic
		return nil
	})
	if err != nil {
		return s, err
	}

	for _, t := range tables {
		if _, tooLarge := h.rehearser.tooLarge.Load(t.quoted); tooLarge {
			continue
		}

		found, err := readContents(run, t)
		switch {
		case err != nil:
			h.noteOnce("Rehearse skips the table %s while it cannot be read: %v", t.label, err)
		case found.rows > maxComparedRows:
			h.rehearser.tooLarge.Store(t.quoted, true)
			h.noteOnce("Rehearse skips the table %s, because it has more than %d rows", t.label, maxComparedRows)
		default:
			s.tables = append(s.tables, t)
			s.contents[t.quoted] = found
		}
	}

	return s, nil
}

var hashSeed = maphash.MakeSeed()

// readContents computes the checksums of t. It stops one row after maxComparedRows.
func readContents(run queryFunc, t table) (contents, error) {
	// The constant keeps the query valid if all columns are exempt.
	expressions := []string{"1"}
	destinations := []any{new(int)}

	values := make([]sql.NullString, len(t.columns))
	for i, c := range t.columns {
		expressions = append(expressions, c.asText)
		destinations = append(destinations, &values[i])
	}

	found := contents{columnSums: map[string]uint64{}}
	query := fmt.Sprintf("SELECT %s FROM %s LIMIT %d", strings.Join(expressions, ", "), t.quoted, maxComparedRows+1)
	err := run(query, func(rows uow.Rows) error {
		if err := rows.Scan(destinations...); err != nil {
			return err
		}

		found.addRow(t.columns, values)
		return nil
	})

	return found, err
}

func (c *contents) addRow(columns []column, values []sql.NullString) {
	// Both hashes start at 1, so that a row without any compared column changes the sums too.
	rowHash := uint64(1)
	stableHash := uint64(1)

	for i, col := range columns {
		valueHash := maphash.Comparable(hashSeed, values[i])
		rowHash = maphash.Comparable(hashSeed, [2]uint64{rowHash, valueHash})

		if !col.volatile {
			stableHash = maphash.Comparable(hashSeed, [2]uint64{stableHash, valueHash})
			c.columnSums[col.name] += valueHash
		}
	}

	c.rows++
	c.sum += rowHash
	c.stableSum += stableHash
}

// queryCommitted is a [queryFunc] that sees only committed data. A handler's transaction can be open meanwhile, and
// waits for the result, so the query must not wait for that transaction's locks.
func (h *Harness) queryCommitted(query string, scan func(uow.Rows) error) error {
	// If the pool has no free connection, fail before the step times out with a less precise error.
	ctx, cancel := context.WithTimeout(uow.Detach(h.ctx), h.timeout/2)
	defer cancel()

	name := h.Work.Dialect().Name
	options := []uow.Option{uow.ReadOnly()}

	if name == dialect.SQLite.Name {
		// With some drivers, even a read-only transaction waits for the write lock.
		rows, err := backend.Of(h.Work).Look(ctx, query)
		if err == nil {
			return scanAll(rows, scan)
		}
		if !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	} else {
		// At the level Serializable, MySQL would wait for row locks.
		options = append(options, uow.At(sql.LevelReadCommitted))
	}

	return h.Work.Do(ctx, func(ctx context.Context) error {
		// After a handler's TRUNCATE or LOCK TABLE, PostgreSQL blocks even a read.
		if name == dialect.Postgres.Name {
			ignoreRow := func(uow.Rows) error { return nil }
			if err := h.queryIn(ctx, "SELECT set_config('lock_timeout', '50ms', true)", ignoreRow); err != nil {
				return err
			}
		}

		return h.queryIn(ctx, query, scan)
	}, options...)
}

// queryIn runs query in the transaction of ctx, and calls scan for each row.
func (h *Harness) queryIn(ctx context.Context, query string, scan func(uow.Rows) error) error {
	conn, err := h.Work.Conn(ctx)
	if err != nil {
		return err
	}

	rows, err := conn.Query(ctx, query)
	if err != nil {
		return err
	}
	return scanAll(rows, scan)
}
