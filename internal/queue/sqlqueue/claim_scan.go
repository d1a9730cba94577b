package sqlqueue

import (
	"context"
	"crypto/rand"
	"database/sql"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs a claim without a topic filter. Package cursor tells the claim where to start, in a [cursor.Position],
// and the claim reports back what it has seen. Positions are only hints: a wrong one delays a row until the next full
// claim, but never loses or reorders it.
//
//   - A full claim searches all due times and expired leases. Other claims resume where earlier ones stopped.
//   - The key mark (KeysFrom) is a sequence number below which the scan of the ordering keys ignores rows. A scan that
//     uses a mark cannot see the rows below it, so only a scan without a mark can establish the next one.
//   - Shortcuts are cheaper statements for a queue without a backlog. If one is not enough, the general statement runs.

// unfilteredClaim is one call of [Queue.Claim] without a topic filter. It may run several statements.
//
// It finds ordering keys by scanning them in sorted order, which passes any number of blocked rows
// cheaply. If most keys are not due, it finds them by due time instead.
type unfilteredClaim struct {
	queue     *Queue
	remaining queue.ClaimRequest // the request, with its limits reduced by the rows leased so far
	topic     string             // limits an inbox queue to one topic; see [storage.ClaimOptions]
	scan      *cursor.Scan       // remembers between claims where they stopped
	pos       cursor.Position    // where this claim searches
	rows      []*queue.Row       // the rows leased so far
	expired   []expiredLease     // the leases that those rows had before
	took      time.Duration      // total duration of the claim statements

	hasPlannerSettings bool // in the current transaction
}

// isFilled reports whether the rows leased so far reach the row limit or the byte limit of the request.
func (c *unfilteredClaim) isFilled() bool { return c.remaining.Limit <= 0 || c.remaining.MaxBytes <= 0 }

// mayUseShortcuts reports whether the claim may use the statements for a queue without a backlog, which
// cannot filter by topic.
func (c *unfilteredClaim) mayUseShortcuts() bool { return c.pos.AllowShortcuts && c.topic == "" }

// quickReadFindsNothing reports whether a read without a transaction shows that no row can be claimed. It skips
// that read if the previous claim may have left rows behind.
func (c *unfilteredClaim) quickReadFindsNothing(ctx context.Context) bool {
	q := c.queue
	if !q.sql.hasClaimable || !c.mayUseShortcuts() {
		return false
	}

	// LastRowCount is the size of the last nonempty claim. If that reached the limit per key, more rows are probably
	// waiting, and the read would only add a round trip.
	if mayHaveLeftRows := c.pos.LastRowCount >= c.remaining.PerKey; mayHaveLeftRows {
		return false
	}

	// If the statement returns no row, assume that there is something to claim.
	claimable := true
	_, err := q.db.RowWithoutTx(ctx, "has_claimable_rows", q.WithName(c.pos.From, c.pos.KeysFrom), &claimable)
	if err != nil {
		return false // the claim runs, and reports its own error
	}

	return !claimable
}

// run leases rows into c.rows. It tries the cheaper statements first, if earlier claims suggest that
// they are enough, and then scans the ordering keys.
func (c *unfilteredClaim) run(ctx context.Context) error {
	// Use the cheaper keyless statement if claims have found rows, and none had an ordering key. Before the first row,
	// nothing is known about keys. Polls then run the general statement, so that it is already prepared if that row
	// has a key.
	onlyKeylessSoFar := c.pos.LastRowCount > 0 && !c.pos.SawOrderingKeys
	if onlyKeylessSoFar && c.queue.sql.claimKeyless.name != sqlrun.NoStatement {
		searchedAll, err := c.claimKeyless(ctx)
		if err != nil {
			return err
		}
		if searchedAll {
			return nil
		}
	}

	if c.pos.FindKeysByDueTime { // an earlier scan has found that most keys are not due
		searchedAll, err := c.claimDueKeys(ctx)
		if err != nil {
			return err
		}
		if searchedAll || c.isFilled() {
			return nil
		}
	}

	return c.scanKeys(ctx)
}

// scanKeys leases rows by scanning the ordering keys in segments of [cursor.MaxKeys], starting where the last claim
// stopped. It advances c.pos.AfterKey, and ends when it has leased rows or has passed all keys. To limit the cost of
// one call, it also ends after [cursor.MaxSegments] segments, and the next claim continues there.
func (c *unfilteredClaim) scanKeys(ctx context.Context) error {
	triedDueKeys := c.pos.FindKeysByDueTime // run has then called claimDueKeys already
	for range cursor.MaxSegments {
		stoppedAtKey, err := c.claimNextKeys(ctx)
		if err != nil {
			return err
		}
		if c.isFilled() {
			return nil
		}

		// A whole segment has not filled the claim, so most keys may not be due. Finding keys by due
		// time keeps scheduled messages from delaying the others.
		reachedLastKey := stoppedAtKey == ""
		canFindByDueTime := c.queue.sql.claimDueKeys.name != sqlrun.NoStatement
		if !reachedLastKey && canFindByDueTime && !triedDueKeys {
			searchedAll, err := c.claimDueKeys(ctx)
			if err != nil {
				return err
			}
			if searchedAll || c.isFilled() {
				return nil
			}
			triedDueKeys = true
		}

		if len(c.rows) > 0 {
			// The scan began in the middle of the keys, and reached their end without filling the claim. The keys
			// before its start may have due rows too, so scan one more segment from the first key.
			if startedMidway := c.pos.AfterKey != ""; startedMidway && reachedLastKey {
				c.pos.AfterKey = ""
				_, err := c.claimNextKeys(ctx)
				return err
			}
			return nil
		}

		// Both are "" if this statement has scanned from the first key to the last.
		if scannedAllKeys := c.pos.AfterKey == stoppedAtKey; scannedAllKeys {
			return nil
		}
		c.pos.AfterKey = stoppedAtKey // continue with the next keys, or wrap around to the first key
	}

	return nil
}

// reportToCursor tells the scan where the next claim resumes, and how long this claim took.
func (c *unfilteredClaim) reportToCursor() {
	took := c.took
	if c.pos.Full && c.remaining.Limit <= 0 {
		// This full claim has reached its row limit, so more rows may follow its last one, behind the position where
		// claims normally resume. Continue there, or that backlog would advance only with each full claim.
		c.scan.ResumeAfter(cursorRows(c.rows))

		// Scan.Finish postpones the next full claim in proportion to the duration of a slow one. That must not happen
		// while expired leases are waiting, because only a full claim finds those of rows without a key. If every row
		// here had been claimed before, the rows may come from expired leases, and more may be left. Report at most
		// SlowClaim then, which is the longest duration that causes no postponement.
		anyFirstAttempt := slices.ContainsFunc(c.rows, func(row *queue.Row) bool { return row.Attempt == 1 })
		if !anyFirstAttempt {
			took = min(took, cursor.SlowClaim)
		}
	}

	foundRows := len(c.rows) > 0
	c.scan.Finish(c.pos, took, foundRows, time.Now())
}

// claimKeyless leases rows with a statement that is cheaper because it does not handle ordering keys, and records the
// result in c.scan. If any unfinished row has a key, the statement leases nothing and sets stoppedAtKey. claimKeyless
// then returns false, and later claims no longer use the statement.
func (c *unfilteredClaim) claimKeyless(ctx context.Context) (searchedAll bool, err error) {
	found, err := c.leaseInTransaction(ctx, c.queue.sql.claimKeyless, c.pos)
	if err != nil {
		return false, err
	}

	rows := cursorRows(found.rows)
	keyed := found.stoppedAtKey != ""

	// No unfinished row has a key. Report that as a scan of all keys that has found no row with a key, so that the
	// cursor can set the next key mark.
	if c.pos.KeysFrom == cursor.NoKeyMark && !keyed {
		const (
			fromFirstKey = ""
			toLastKey    = ""
			noOldestSeq  = 0
		)
		c.scan.RecordUnmarkedKeyScan(rows, fromFirstKey, toLastKey, noOldestSeq, time.Now())
	}

	c.scan.RecordKeylessClaim(rows, keyed)
	return !keyed, nil
}

// claimNextKeys leases rows without an ordering key, and those of the next segment of keys after c.pos.AfterKey. It
// records the result in c.scan. It returns the key at which the scan stopped, or "" if the scan reached the last key.
func (c *unfilteredClaim) claimNextKeys(ctx context.Context) (stoppedAtKey string, err error) {
	found, err := c.leaseInTransaction(ctx, c.queue.sql.claimNextKeys, c.pos)
	if err != nil {
		return "", err
	}

	// SQLite's statement has no limit on the keys that it scans, and returns its last claimable key even if it has
	// reached the end. Only a filled claim has really stopped there.
	stoppedAtKey = found.stoppedAtKey
	if c.queue.db.Work().Dialect().Name == dialect.SQLite.Name && !c.isFilled() {
		stoppedAtKey = ""
	}

	rows := cursorRows(found.rows)
	if c.pos.KeysFrom == cursor.NoKeyMark {
		c.scan.RecordUnmarkedKeyScan(rows, c.pos.AfterKey, stoppedAtKey, found.oldestKeyedSeq.Int64, time.Now())
	}

	c.scan.RecordKeyScan(rows, stoppedAtKey)
	return stoppedAtKey, nil
}

// claimDueKeys leases rows without an ordering key, and those of the keys that have a due row. The statement examines a
// limited number of due rows, and searchedAll reports whether those were all. claimDueKeys records that in c.scan,
// which decides whether the next claims start with this statement.
func (c *unfilteredClaim) claimDueKeys(ctx context.Context) (searchedAll bool, err error) {
	pos := c.pos

	// This statement finds keys by due time, and does not use the key mark.
	pos.KeysFrom = cursor.NoKeyMark

	found, err := c.leaseInTransaction(ctx, c.queue.sql.claimDueKeys, pos)
	if err != nil {
		return false, err
	}

	searchedAll = found.stoppedAtKey == ""
	c.scan.RecordDueKeysClaim(cursorRows(found.rows), searchedAll, time.Now())
	return searchedAll, nil
}

// claimResult is the result of one claim statement.
type claimResult struct {
	rows    []*queue.Row
	expired []expiredLease
	// stoppedAtKey is the statement's first column: the ordering key at which its scan stopped early, or
	// "+" if it may have missed rows. It is empty if the statement has examined everything.
	stoppedAtKey string
	// oldestKeyedSeq is the last column: the lowest sequence number among the first unfinished rows of the
	// scanned keys. Later scans can skip the rows below it.
	oldestKeyedSeq sql.NullInt64
}

// leaseInTransaction runs a claim statement in a separate transaction. It adds the leased rows to c.rows, and subtracts
// them from the limits in c.remaining. If the previous claim found a single row, it first tries the statement's cheaper
// variant for that case.
//
// The transaction uses Read Committed, so that a row which a concurrent claim has changed is checked again instead of
// causing a serialization failure. InNewTxAllowingScans applies no planner settings, because leaseOne and
// leaseMany apply those that they need.
func (c *unfilteredClaim) leaseInTransaction(
	ctx context.Context, statement claimStatement, pos cursor.Position,
) (found claimResult, err error) {
	err = c.queue.db.InNewTxAllowingScans(ctx, func(ctx context.Context) (err error) {
		c.hasPlannerSettings = false // this is a new transaction

		tryOne := c.mayUseShortcuts() && pos.LastRowCount == 1 && statement.singleRow != sqlrun.NoStatement
		if tryOne {
			found, err = c.leaseOne(ctx, statement)
			if err != nil {
				return err
			}
			if found.stoppedAtKey == "" {
				return nil
			}
		}

		found, err = c.leaseMany(ctx, statement, pos)

		// The single-row variant gave up, although the general statement has then found only one row. The cause was
		// therefore not a backlog, but blocked or scheduled rows. Those remain, so the variant would give up in the
		// next claim too.
		if tryOne && len(found.rows) == 1 {
			c.scan.SuspendShortcuts()
		}

		return err
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return claimResult{}, err
	}

	c.remaining.Limit -= len(found.rows)
	c.remaining.MaxBytes -= totalBytes(found.rows)
	if c.remaining.MaxBytes <= 0 && pos.Full {
		c.scan.RepeatFull() // a resumed claim would miss the rows that did not fit
	}

	c.expired = append(c.expired, found.expired...)
	if c.rows == nil {
		c.rows = found.rows
	} else {
		c.rows = append(c.rows, found.rows...)
	}

	return found, nil
}

// leaseMany runs the general form of a claim statement in the transaction of ctx, with a new lease token.
func (c *unfilteredClaim) leaseMany(
	ctx context.Context, statement claimStatement, pos cursor.Position,
) (found claimResult, err error) {
	if err := c.applyPlannerSettingsOnce(ctx); err != nil {
		return found, err
	}

	leaseToken := rand.Text()
	return c.query(ctx, statement, c.args(pos, leaseToken), leaseToken)
}

// leaseOne runs the statement's variant for a single row. If several rows are claimable, or the variant cannot tell, it
// leases nothing and sets stoppedAtKey to "+", so that the general statement runs too.
func (c *unfilteredClaim) leaseOne(ctx context.Context, statement claimStatement) (claimResult, error) {
	q := c.queue
	leaseToken := rand.Text()

	// The variant needs the planner settings only on a small table, so it may save their round trip. The statement
	// use_indexes_to_claim_one measures the table. The previous settings are not restored, because only the claim uses this
	// transaction. While the table is known to be small, the usual settings apply, which pgx sends with the claim.
	mayBeLarge := q.sql.hasBeforeClaimOne && !q.db.IsKnownSmall("use_indexes_to_claim_one")
	if mayBeLarge {
		if _, err := q.db.UseIndexesIfSmall(ctx, "use_indexes_to_claim_one"); err != nil {
			return claimResult{}, err
		}
	} else if err := c.applyPlannerSettingsOnce(ctx); err != nil {
		return claimResult{}, err
	}

	args := q.WithName(c.remaining.Owner, leaseToken, c.remaining.Lease.Microseconds(), c.pos.From, c.pos.KeysFrom)
	return c.query(ctx, claimStatement{name: statement.singleRow}, args, leaseToken)
}

// applyPlannerSettingsOnce applies the planner settings, unless the current transaction already has them.
func (c *unfilteredClaim) applyPlannerSettingsOnce(ctx context.Context) error {
	if c.hasPlannerSettings {
		return nil
	}
	c.hasPlannerSettings = true
	return c.queue.applyPlannerSettings(ctx)
}

// query runs a claim statement and reads its result.
//
// It adds the statement's duration to c.took. leaseToken must be the one in args.
func (c *unfilteredClaim) query(
	ctx context.Context, statement claimStatement, args []any, leaseToken string,
) (found claimResult, err error) {
	var row claimColumns
	var dest []any
	if c.queue.IsOutbox() {
		dest = append(row.dest(), &row.unclassified)
	} else {
		dest = row.inboxDest()
	}
	if statement.returnsExpired {
		dest = append(dest, &row.leaseExpired)
	}
	if c.queue.sql.takesKeyMark {
		dest = append(dest, &found.oldestKeyedSeq)
	}

	began := time.Now()
	err = c.queue.db.Each(ctx, statement.name, args, func(scan sqlrun.Scan) error {
		if err := scan(dest...); err != nil {
			return err
		}

		// max retains a nonempty value, whichever result row carries it, because "" sorts before any other string.
		found.stoppedAtKey = max(found.stoppedAtKey, emptyIfNil(row.stoppedAtKey))

		if row.seq == nil { // a statement that leases nothing returns one row of NULLs
			return nil
		}

		if found.rows == nil {
			found.rows = make([]*queue.Row, 0, min(max(1, c.pos.LastRowCount), c.remaining.Limit))
		}
		found.rows = append(found.rows, c.queue.newRow(&row, leaseToken))

		if expired := row.leaseExpired.Int16; expired >= expiredBeforeStart {
			found.expired = append(found.expired, expiredLease{seq: *row.seq, started: expired >= expiredAfterStart})
		}

		return nil
	})

	c.took += time.Since(began)
	return found, err
}

// args returns the arguments for the general form of a claim statement. claimNextKeys, claimDueKeys and claimKeyless
// all pass the same list.
func (c *unfilteredClaim) args(pos cursor.Position, leaseToken string) []any {
	q := c.queue
	request := c.remaining

	// The order is that of $1 to $10 in the statement claim_marked.
	args := []any{
		request.Owner, leaseToken, request.Lease.Microseconds(),
		request.Limit, request.PerKey,
		pos.AfterKey, cursor.MaxKeys, pos.From, pos.Full, request.MaxBytes,
	}

	if !q.IsOutbox() {
		args = append(args, q.name, c.topic)
	}
	if q.sql.takesKeyMark {
		args = append(args, pos.KeysFrom)
	}

	return args
}
