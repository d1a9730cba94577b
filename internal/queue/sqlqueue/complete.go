package sqlqueue

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// maxAutocommitRows is the highest number of rows that are completed without an explicit transaction. The
// statements for that cost more per row.
const maxAutocommitRows = 8

// autocommitChooser selects the statement that completes a few rows in one round trip, without a transaction.
//
// Without a transaction, the library cannot apply its planner settings. PostgreSQL may then cache a table scan while
// the table is small, and keep using it when the table is large. There are therefore two statements, one for small
// tables and one for large tables. Each checks the table's size, and updates no row if the size is wrong. That is a
// miss: a transaction completes the rows instead, and the queue switches to the other statement.
//
// A miss of the statement for large tables leaves a problem. PostgreSQL may just have planned that statement for a
// small table, and would reuse the plan when the table has grown. Plans are cached by the statement's text, so the
// queue appends a label, a random SQL comment. It draws a new label whenever it switches to this statement, and thus
// gets a new plan.
//
// Each label costs a prepared statement. The queue therefore waits before it uses a new label, and the wait doubles
// with each miss of the statement for large tables. Transactions complete the rows meanwhile.
type autocommitChooser struct {
	mu        sync.Mutex
	planLabel string    // empty while the statement for small tables is in use
	misses    int       // of the statement for large tables
	notBefore time.Time // when the label may be used
}

// choose returns the variant of the given statement to run without a transaction, and its label. It returns
// [sqlrun.NoStatement] if the caller must use a transaction.
func (c *autocommitChooser) choose(statement completeStatement, now time.Time) (name, label string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.planLabel == "":
		return statement.forSmallTable, ""
	case now.Before(c.notBefore):
		return sqlrun.NoStatement, ""
	}

	return statement.forLargeTable, c.planLabel
}

// recordMiss switches to the other statement, because the one with the given label has not completed all of its rows.
// An empty label stands for the statement for small tables. An error or a lost lease also counts as a miss, because the
// caller cannot tell whether the table's size was the cause.
func (c *autocommitChooser) recordMiss(label string, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case label != c.planLabel: // a concurrent call has changed the statement
	case label == "": // the table may have grown
		c.planLabel = rand.Text()
	default: // return to the statement for small tables, and delay the next label
		c.planLabel = ""
		if c.misses > 0 { // the first miss causes no wait
			c.notBefore = now.Add(timeutil.Doubled(time.Second, timeutil.NoLimit, c.misses-1))
		}
		c.misses++
	}
}

// Complete records leased rows of the outbox as published if keep is true, and deletes them otherwise. It completes a
// few rows in one round trip if the dialect can, and otherwise uses a transaction.
//
// An inbox queue lacks these statements. Its store completes a row together with the message's inbox row.
func (q *Queue) Complete(ctx context.Context, leases []queue.Lease, keep bool) (int, error) {
	statement := q.sql.complete
	if !keep {
		statement = q.sql.remove
	}

	change := leaseChange{op: "complete", statement: statement.name}
	list := wireLeases(leases)
	inTransaction := func(ctx context.Context) ([]int64, error) {
		return q.updateInTransaction(ctx, change, len(leases), []any{sqlrun.JSON(groupByLeaseToken(leases))})
	}

	name, label := q.autocommit.choose(statement, time.Now())
	if name == sqlrun.NoStatement || len(list) > maxAutocommitRows {
		return q.writeUncanceled(ctx, change.op, list, inTransaction)
	}

	return q.writeUncanceled(ctx, change.op, list, func(ctx context.Context) (changed []int64, err error) {
		autocommitErr := q.db.Autocommit(ctx, name, label, []any{sqlrun.JSON(list)}, appendSeq(&changed))

		// This connection cannot run a statement outside a transaction.
		if errors.Is(autocommitErr, errors.ErrUnsupported) {
			return inTransaction(ctx)
		}
		if autocommitErr == nil && len(changed) == len(list) {
			return changed, nil
		}

		// The statement has failed or missed rows. A transaction completes the rest, and also handles retries and
		// failovers. It gets all leases again, which is safe because a completed row's lease token no longer matches.
		q.autocommit.recordMiss(label, time.Now())
		rest, err := inTransaction(ctx)
		if err != nil {
			return rest, err
		}
		if len(rest) == len(list) {
			return rest, nil
		}

		// The transaction has not found all leases. If the first statement returned an error, it may still have
		// committed and completed the missing rows. Return that error, because reporting the leases as lost could be
		// wrong. Without an error, the two results together are exact.
		if autocommitErr != nil {
			return nil, autocommitErr
		}

		return append(changed, rest...), nil
	})
}

// wireClaim is the JSON form of rows that share a lease token. Every message is completed, and
// the database parses this form twice as fast as one JSON object per row.
type wireClaim struct {
	LeaseToken string  `json:"lease_token"`
	Seqs       []int64 `json:"seqs"`
}

// groupByLeaseToken groups leases by their token, in the order in which the tokens first appear.
func groupByLeaseToken(leases []queue.Lease) (claims []wireClaim) {
	at := map[string]int{}
	for _, l := range leases {
		i, known := at[l.Receipt]
		if !known {
			i = len(claims)
			at[l.Receipt] = i
			claims = append(claims, wireClaim{LeaseToken: l.Receipt})
		}

		claims[i].Seqs = append(claims[i].Seqs, l.Seq)
	}

	return claims
}
