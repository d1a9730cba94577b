package outboxstore

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// claimTopics is [Store.Claim] for a forwarder with a topic filter. See [cursor.FilterScan] for how it
// avoids reading the excluded rows in every claim.
//
// With the indexes of migration 5, a search skips the backlog of the excluded topics. It still
// reads excluded rows with an ordering key while at least 1,000 selected ones are due. On SQLite, a
// search holds the write lock. Rows from other processes or joined transactions, scheduled rows,
// retries and expired leases can wait for the next search.
func (q *sqlQueue) claimTopics(ctx context.Context, request ClaimRequest, filter storage.TopicFilter) ([]Claimed, error) {
	if !q.sql.canFilter {
		return nil, errDialectCannotFilter
	}

	scan := q.cursors.OfFilter(filter)
	for range cursor.MaxSegments {
		c := &topicClaim{filter: scan.Encoded(encodeFilter), pos: scan.Next(time.Now())}
		err := q.db.OwnPlain(ctx, func(ctx context.Context) error { return q.runTopicClaim(ctx, request, c) }, uow.At(sql.LevelReadCommitted))
		if err != nil {
			scan.Restart() // the claim has consumed queued keys
			return nil, wrap("claim", err)
		}

		c.result.Rows, c.result.Filled = cursorRows(c.claimed), request.filledBy(c.claimed)
		if more := scan.Finish(c.pos, c.result, time.Now()); len(c.claimed) > 0 || !more {
			sortClaimed(c.claimed)
			return c.claimed, nil
		}
	}

	return nil, nil
}

// topicClaim is one transaction of a claim with a topic filter.
type topicClaim struct {
	filter  string // see [encodeFilter]
	pos     cursor.FilterPosition
	result  cursor.FilterResult
	claimed []Claimed
}

// runTopicClaim runs the statements of c in the transaction of ctx, and stores their results in c.
func (q *sqlQueue) runTopicClaim(ctx context.Context, request ClaimRequest, c *topicClaim) error {
	p := c.pos
	r := &c.result

	// the transaction may be retried
	r.Found = nil
	c.claimed = nil

	if err := q.prepareClaim(ctx); err != nil {
		return err
	}

	if p.Full {
		if err := q.db.Each(ctx, "clock", nil, func(scan sqlrun.Scan) error { return scan(&r.Clock) }); err != nil {
			return err
		}
	}

	if p.Search {
		var key *string
		var oldest sql.NullInt64
		statement := "claimable_keys"

		args := []any{c.filter, p.AfterKey, cursor.MaxKeys}
		dest := []any{&key}
		r.CanMark = q.sql.markedSearch
		if r.CanMark {
			statement, args, dest = "claimable_keys_marked", append(args, p.KeysFrom), append(dest, &oldest)
		}

		start := time.Now()

		err := q.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
			err := scan(dest...)
			if key != nil {
				r.Found = append(r.Found, *key)
			}
			return err
		})
		if err != nil {
			return err
		}

		r.Oldest = oldest.Int64
		r.SearchTook = time.Since(start)
	}

	// Keys are hex-encoded, because a row written by another program may contain arbitrary bytes.
	keys := []string{}
	for _, key := range p.Keys(r.Found) {
		keys = append(keys, hex.EncodeToString([]byte(key)))
	}

	list := sqlrun.JSON(keys)
	receipt := rand.Text()
	start := time.Now()

	var row claimedRow
	dest := row.dest()
	err := q.db.Each(ctx, "claim_topics", []any{
		request.Owner, receipt, request.Lease.Microseconds(), request.Limit, request.PerKey,
		list, len(keys) + 1, p.From, p.Full, request.MaxBytes, c.filter,
	}, func(scan sqlrun.Scan) error {
		err := scan(dest...)
		if err == nil && row.seq != nil {
			c.claimed = append(c.claimed, row.claimed(receipt))
		}
		return err
	})

	r.ClaimTook = time.Since(start)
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
	add := func(list []string, selects bool) (regexp string) {
		alternatives := []string{"x"} // matches no hexadecimal text, in case list is empty
		for _, text := range list {
			name, prefix := strings.CutSuffix(text, "*")
			patterns = append(patterns, pattern{name, prefix, selects})

			alternative := fmt.Sprintf("%X", name)
			if !prefix {
				alternative += "$"
			}

			alternatives = append(alternatives, alternative)
		}

		return strings.Join(alternatives, "|")
	}

	only, except := filter.Patterns()
	regexp := "^(?!" + add(except, false) + ")(?:" + add(only, true) + ")"
	return sqlrun.JSON(map[string]any{"patterns": patterns, "regexp": regexp})
}
