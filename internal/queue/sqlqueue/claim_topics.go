package sqlqueue

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// claimFiltered is [Queue.Claim] for a forwarder with a topic filter. It leases rows, and moves the filter's cursor.
//
// The excluded topics can have a large backlog, which a claim should not read every time. [cursor.FilterScan] therefore
// decides for each claim whether it includes two expensive steps:
//
//   - A full claim reads all due times of the rows without an ordering key, instead of only the recent ones.
//   - A search finds the ordering keys that have a claimable row. Without a search, a claim examines only the queued
//     keys: those that a search has found, or of which this process has appended or finished a row.
//
// Rows from other processes or joined transactions, scheduled rows, retries and expired leases can wait for those
// steps.
//
// Both steps skip the backlog of the excluded topics. A search still reads excluded rows with an ordering key while at
// least 1,000 selected ones are due. On SQLite, a search holds the write lock.
func (q *Queue) claimFiltered(ctx context.Context, request queue.ClaimRequest, filter storage.TopicFilter) ([]*queue.Row, error) {
	filterCursor := q.cursors.OfFilter(filter)

	// One transaction examines a limited number of ordering keys. If it leases nothing although keys remain, continue
	// with those, so that the forwarder does not wait for its next poll. The limit on rounds caps the cost of one
	// call.
	for range cursor.MaxSegments {
		// Encoded calls encodeFilter only once, and caches the result.
		c := &filteredClaim{filterJSON: filterCursor.Encoded(encodeFilter), pos: filterCursor.BeginClaim(time.Now())}

		// Under Read Committed, a row that a concurrent claim has changed is checked again instead of causing a
		// serialization failure. The transaction begins without planner settings, because runFilteredClaim applies them.
		err := q.db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
			return q.runFilteredClaim(ctx, request, c)
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			filterCursor.Restart() // BeginClaim has removed keys from the queue, and only a search finds them again
			return nil, q.wrap("claim", err)
		}

		c.result.Rows = cursorRows(c.claimed)
		c.result.Filled = len(c.claimed) >= request.Limit || totalBytes(c.claimed) >= request.MaxBytes
		moreToExamine := filterCursor.Finish(c.pos, c.result, time.Now())

		if len(c.claimed) > 0 || !moreToExamine {
			sortClaimed(c.claimed)
			return c.claimed, nil
		}
	}

	return nil, nil
}

// filteredClaim is one transaction of a claim with a topic filter.
type filteredClaim struct {
	filterJSON string // see [encodeFilter]
	pos        cursor.FilterPosition
	result     cursor.FilterResult
	claimed    []*queue.Row
}

// runFilteredClaim runs the statements of c in the transaction of ctx, and stores their results in c.
func (q *Queue) runFilteredClaim(ctx context.Context, request queue.ClaimRequest, c *filteredClaim) error {
	// The transaction may be retried, so discard the results of an earlier try.
	c.result.FoundKeys = nil
	c.claimed = nil

	if err := q.applyPlannerSettings(ctx); err != nil {
		return err
	}

	// Read the database's time before a full claim. That claim covers the rows that are due by then, so the next claims
	// resume at this time.
	if c.pos.Full {
		err := q.db.Each(ctx, "read_clock", nil, func(scan sqlrun.Scan) error { return scan(&c.result.Clock) })
		if err != nil {
			return err
		}
	}

	if c.pos.Search {
		if err := q.searchKeys(ctx, c); err != nil {
			return err
		}
	}

	return q.leaseFilteredRows(ctx, request, c)
}

// searchKeys finds up to [cursor.MaxKeys] ordering keys whose oldest unfinished row is claimable and has a selected
// topic. It stores them in c.result, with the search's duration, which decides how soon the next search runs.
func (q *Queue) searchKeys(ctx context.Context, c *filteredClaim) error {
	var key *string
	var oldest sql.NullInt64
	statement := "list_claimable_keys"
	args := []any{c.filterJSON, c.pos.AfterKey, cursor.MaxKeys}
	dest := []any{&key}

	// The marked variant skips the rows below the key mark, a sequence number, so that it does not fetch old finished
	// rows. It also returns the lowest number of an unfinished row, from which the cursor computes the next mark.
	c.result.CanMark = q.sql.hasClaimableKeysMarked
	if c.result.CanMark {
		statement = "list_claimable_keys_marked"
		args = append(args, c.pos.KeysFrom)
		dest = append(dest, &oldest)
	}

	start := time.Now()
	err := q.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		if err := scan(dest...); err != nil {
			return err
		}

		// The marked variant can add a row without a key, only to return oldest.
		if key != nil {
			c.result.FoundKeys = append(c.result.FoundKeys, *key)
		}
		return nil
	})
	if err != nil {
		return err
	}

	c.result.OldestKeyedSeq = oldest.Int64
	c.result.SearchTook = time.Since(start)
	return nil
}

// leaseFilteredRows leases due rows of the selected topics: those without an ordering key, and those of
// the keys that were queued or that the search has found. It stores them in c.claimed.
func (q *Queue) leaseFilteredRows(ctx context.Context, request queue.ClaimRequest, c *filteredClaim) error {
	// Keys are hex-encoded, because a row written by another program may contain bytes that JSON cannot represent. keys
	// must not be nil, which would encode as null instead of an array.
	keys := []string{}
	for _, key := range c.pos.Keys(c.result.FoundKeys) {
		keys = append(keys, hex.EncodeToString([]byte(key)))
	}
	keysJSON := sqlrun.JSON(keys)

	maxKeysToScan := len(keys) + 1 // claim_topics requires a number greater than the length of the list
	leaseToken := rand.Text()
	start := time.Now()
	args := []any{
		request.Owner, leaseToken, request.Lease.Microseconds(), request.Limit, request.PerKey,
		keysJSON, maxKeysToScan, c.pos.From, c.pos.Full, request.MaxBytes, c.filterJSON,
	}

	var row claimColumns
	dest := append(row.dest(), &row.unclassified)
	err := q.db.Each(ctx, "claim_topics", args, func(scan sqlrun.Scan) error {
		if err := scan(dest...); err != nil {
			return err
		}

		if row.seq != nil { // a statement that leases nothing returns one row of NULLs
			c.claimed = append(c.claimed, q.newRow(&row, leaseToken))
		}
		return nil
	})

	c.result.ClaimTook = time.Since(start)
	return err
}

// encodeFilter returns the JSON argument that describes a filter. It has the filter in two forms:
//
//   - patterns lists each name or prefix, and whether it selects or excludes topics.
//   - regexp matches the selected topics in uppercase hexadecimal. It is for MySQL, which would
//     parse a JSON list again for each row and cannot apply a regular expression to binary columns.
func encodeFilter(filter storage.TopicFilter) string {
	type pattern struct {
		Name    string `json:"name"`
		Prefix  bool   `json:"prefix"`
		Selects bool   `json:"selects"`
	}

	var patterns []pattern

	// add appends the entries of list to patterns, and returns a regular expression that matches any of them. An entry
	// that ends in "*" is a prefix.
	add := func(list []string, selects bool) (regexp string) {
		alternatives := []string{"x"} // matches no hexadecimal text, in case list is empty
		for _, text := range list {
			name, prefix := strings.CutSuffix(text, "*")
			patterns = append(patterns, pattern{Name: name, Prefix: prefix, Selects: selects})

			alternative := fmt.Sprintf("%X", name)
			if !prefix {
				alternative += "$"
			}

			alternatives = append(alternatives, alternative)
		}

		return strings.Join(alternatives, "|")
	}

	only, except := filter.Patterns()
	const (
		excludes = false
		selects  = true
	)
	excluded := add(except, excludes)
	selected := add(only, selects)

	// A topic is selected if it matches no excluded pattern and at least one selected pattern.
	regexp := "^(?!" + excluded + ")(?:" + selected + ")"

	return sqlrun.JSON(map[string]any{"patterns": patterns, "regexp": regexp})
}
