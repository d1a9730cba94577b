package outboxstore

import (
	"context"
	"sync/atomic"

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
// A store uses the first until the table has grown, and the second until it has shrunk. The second may
// then have a cached scan too, so the store uses transactions from there on.
type completion struct{ stage atomic.Int32 }

// statement returns the current statement or [sqlrun.Skip], and a function that moves on to the next.
func (c *completion) statement(of completeStatement) (name string, retire func()) {
	stage := c.stage.Load()
	return [...]string{of.small, of.large, sqlrun.Skip}[stage], func() { c.stage.CompareAndSwap(stage, stage+1) }
}

func (q *sqlQueue) complete(ctx context.Context, opts storage.Options, leases []Lease, keep bool) (int, error) {
	statement := q.sql.complete
	if !keep {
		statement = q.sql.remove
	}
	c, list := leaseChange{op: "complete", statement: statement.name}, plain(leases)
	inTransaction := func(ctx context.Context) ([]int64, error) {
		if statement.byClaim {
			return q.write(ctx, c, list, []any{sqlrun.JSON(byClaim(leases))})
		}
		return q.write(ctx, c, list, []any{sqlrun.JSON(list)})
	}
	name, retire := q.completion.statement(statement)
	if name == sqlrun.Skip || len(list) > maxAutocommit {
		return q.settle(ctx, opts, c.op, list, inTransaction)
	}
	return q.settle(ctx, opts, c.op, list, func(ctx context.Context) (changed []int64, err error) {
		if err := q.db.Autocommit(ctx, name, []any{sqlrun.JSON(list)}, appendSeq(&changed)); err != nil {
			return inTransaction(ctx) // it handles retries and failovers
		}
		if len(changed) == len(list) {
			return changed, nil
		}
		rest, err := inTransaction(ctx)
		if len(changed) == 0 && len(rest) > 0 { // the leases were current, so the statement has refused
			retire()
		}
		return append(changed, rest...), err
	})
}

// wireClaim is the JSON form of rows that share a lease token. Complete runs for every message, and
// the database parses this form twice as fast as one JSON object per row.
type wireClaim struct {
	Receipt string  `json:"receipt"`
	Seqs    []int64 `json:"seqs"`
}

func byClaim(leases []Lease) (claims []wireClaim) {
	at := map[string]int{}
	for _, l := range leases {
		i, known := at[l.Receipt]
		if !known {
			i = len(claims)
			at[l.Receipt], claims = i, append(claims, wireClaim{Receipt: l.Receipt})
		}
		claims[i].Seqs = append(claims[i].Seqs, l.Seq)
	}
	return claims
}
