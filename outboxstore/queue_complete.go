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

// completion selects the statement that completes a few rows in one round trip, without a transaction.
//
// Without a transaction, the library cannot apply its planner settings. PostgreSQL may then cache a table scan while
// the table is small, and keep using it when the table is large. There are therefore two statements, one for small
// tables and one for large tables. Each checks the table's size, and updates no row if the size is wrong. That is a
// miss: a transaction completes the rows instead, and the store switches to the other statement.
//
// If the statement for large tables misses, it may just have been planned for a small table, and that plan must not be
// used again. The statement therefore carries a label, a random text that gives it a separate cached plan. The store
// draws a new label whenever it switches to this statement. A label costs a prepared statement, so the wait before a
// new one may be used doubles each time. The store uses transactions meanwhile.
type completion struct {
	mu        sync.Mutex
	label     string // empty while the statement for small tables is in use
	backoff   time.Duration
	notBefore time.Time // when the label may be used
}

// next returns the variant of the given statement to run without a transaction, and its label. It returns
// [sqlrun.Skip] if the caller must use a transaction.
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

		// This connection cannot run a statement outside a transaction.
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

		// The transaction has not found all leases. The failed statement may have committed and completed those rows,
		// so return its error instead of reporting the leases as lost.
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
