package outboxstore

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// maxAutocommit is the highest number of rows that are completed without an explicit transaction. The
// statements for that cost more per row.
const maxAutocommit = 8

// completion selects the statement that completes a few rows in one round trip.
//
// Such a statement runs without planner settings, so PostgreSQL may cache a table scan while the table is
// small. Small and large tables therefore have separate statements, which change nothing at another size.
// Whenever a statement misses a row, the store changes to the other.
//
// After a miss, the statement for large tables may have been planned for a small table. It therefore has a
// random label, which is never used again. Each label costs a prepared statement, so the wait for the next
// label doubles. The store uses transactions meanwhile.
type completion struct {
	mu        sync.Mutex
	label     string // empty while the statement for small tables is in use
	backoff   time.Duration
	notBefore time.Time // when the label may be used
}

// next returns the statement to use, or [sqlrun.Skip].
func (c *completion) next(of completeStatement, now time.Time) (name, label string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.label == "":
		return of.small, ""
	case now.Before(c.notBefore):
		return sqlrun.Skip, ""
	}

	return of.large, c.label
}

// missed records that the statement with the given label has not completed all of its rows.
func (c *completion) missed(label string, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case label != c.label: // a concurrent call has changed the statement
	case label == "": // the table may have grown
		c.label = rand.Text()
	default: // return to the statement for small tables, and delay the next label
		c.label = ""
		c.notBefore = now.Add(c.backoff)
		c.backoff = max(time.Second, 2*c.backoff)
	}
}

// complete marks leased rows as published, or deletes them unless keep is set. It completes a few rows
// in one round trip if the dialect can, and otherwise uses a transaction.
func (q *sqlQueue) complete(ctx context.Context, opts storage.Options, leases []Lease, keep bool) (int, error) {
	statement := q.sql.complete
	if !keep {
		statement = q.sql.remove
	}

	change := leaseChange{op: "complete", statement: statement.name}
	list := wireLeases(leases)
	inTransaction := func(ctx context.Context) ([]int64, error) {
		if statement.byClaim {
			return q.write(ctx, change, list, []any{sqlrun.JSON(groupByClaim(leases))})
		}
		return q.write(ctx, change, list, []any{sqlrun.JSON(list)})
	}

	name, label := q.completion.next(statement, time.Now())
	if name == sqlrun.Skip || len(list) > maxAutocommit {
		return q.writeUncanceled(ctx, opts, change.op, list, inTransaction)
	}

	return q.writeUncanceled(ctx, opts, change.op, list, func(ctx context.Context) (changed []int64, err error) {
		autocommitErr := q.db.Autocommit(ctx, name, label, []any{sqlrun.JSON(list)}, appendSeq(&changed))
		if errors.Is(autocommitErr, errors.ErrUnsupported) {
			return inTransaction(ctx)
		}
		if autocommitErr == nil && len(changed) == len(list) {
			return changed, nil
		}

		// The statement has failed or missed rows. A transaction completes the rest, and also handles
		// retries and failovers.
		q.completion.missed(label, time.Now())
		rest, err := inTransaction(ctx)
		if err != nil {
			return rest, err
		}
		if len(rest) == len(list) {
			return rest, nil
		}

		// The failed statement may have committed, so the missing leases are not known to be lost.
		if autocommitErr != nil {
			return nil, autocommitErr
		}

		return append(changed, rest...), nil
	})
}

// wireClaim is the JSON form of rows that share a lease token. Complete runs for every message, and
// the database parses this form twice as fast as one JSON object per row.
type wireClaim struct {
	Receipt string  `json:"receipt"`
	Seqs    []int64 `json:"seqs"`
}

// groupByClaim groups leases by their token, in the order in which the tokens first appear.
func groupByClaim(leases []Lease) (claims []wireClaim) {
	at := map[string]int{}
	for _, l := range leases {
		i, known := at[l.Receipt]
		if !known {
			i = len(claims)
			at[l.Receipt] = i
			claims = append(claims, wireClaim{Receipt: l.Receipt})
		}

		claims[i].Seqs = append(claims[i].Seqs, l.Seq)
	}

	return claims
}
