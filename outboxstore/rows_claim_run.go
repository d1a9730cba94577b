package outboxstore

import (
	"context"
	"crypto/rand"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// claim is one call of [Store.Claim] without a topic filter. It may run several statements.
//
// It finds ordering keys by scanning them in sorted order, which passes any number of blocked rows
// cheaply. If most keys are not due, it finds them by due time instead.
type claim struct {
	store *Store
	room  ClaimRequest // the limits that remain
	topic string       // see [storage.ClaimOptions]
	scan  *cursor.Scan
	pos   cursor.Position
	rows  []Claimed

	byDueTime bool // the database can find ordering keys by due time
}

func (c *claim) filled() bool { return c.room.Limit <= 0 || c.room.MaxBytes <= 0 }

func (c *claim) run(ctx context.Context) error {
	if !c.pos.Keyed && c.store.claimsKeyless() {
		if complete, err := c.claimKeyless(ctx); err != nil || complete {
			return err
		}
	}
	if c.pos.Sparse {
		if complete, err := c.claimDueKeys(ctx); err != nil || complete || c.filled() {
			return err
		}
	}
	tryDue := !c.pos.Sparse
	for range cursor.MaxSegments {
		stopped, err := c.claimNextKeys(ctx)
		if err != nil || c.filled() {
			return err
		}
		if stopped != "" && c.byDueTime && tryDue {
			if complete, err := c.claimDueKeys(ctx); err != nil || complete || c.filled() {
				return err
			}
			tryDue = false
		}
		switch found := len(c.rows) > 0; {
		case found && c.pos.AfterKey != "" && stopped == "": // fill up from the first key
			c.pos.AfterKey = ""
			_, err = c.claimNextKeys(ctx)
			return err
		case found, c.pos.AfterKey == stopped: // or scanned all keys without finding any
			return nil
		}
		c.pos.AfterKey = stopped // continue with the next keys, or wrap around to the first key
	}
	return nil
}

// claimKeyless leases rows with a statement that is cheaper because it does not handle ordering keys.
// If an unfinished row has a key, it leases nothing and reports false. The scan then stops using
// that statement.
func (c *claim) claimKeyless(ctx context.Context) (complete bool, err error) {
	claimed, keyed, _, err := c.lease(ctx, "claim_keyless", c.pos)
	if err != nil {
		return false, err
	}
	if c.pos.KeysFrom == cursor.NoKeyMark && keyed == "" {
		c.scan.ScannedAllKeys(cursorRows(claimed), 0, time.Now())
	}
	c.scan.SeenKeyless(cursorRows(claimed), keyed != "")
	return keyed == "", nil
}

// claimNextKeys leases rows without an ordering key, and those of the keys after the cursor. It
// returns the key at which the scan stopped, or "" if the scan reached the last key.
func (c *claim) claimNextKeys(ctx context.Context) (stopped string, err error) {
	claimed, stopped, oldest, err := c.lease(ctx, c.store.claimStatement(), c.pos)
	if err != nil {
		return "", err
	}
	if c.store.work.Dialect().Name == dialect.SQLite.Name && !c.filled() {
		stopped = "" // on SQLite, such a claim has scanned every key
	}
	if c.pos.KeysFrom == cursor.NoKeyMark && c.pos.AfterKey == "" && stopped == "" {
		c.scan.ScannedAllKeys(cursorRows(claimed), oldest, time.Now())
	}
	c.scan.Seen(cursorRows(claimed), stopped)
	return stopped, nil
}

// claimDueKeys leases rows without an ordering key, and those of the keys that have a due row. It
// reports whether it has seen all such keys.
func (c *claim) claimDueKeys(ctx context.Context) (complete bool, err error) {
	pos := c.pos
	pos.KeysFrom = cursor.NoKeyMark
	claimed, more, _, err := c.lease(ctx, "claim_due_keys", pos)
	if c.store.planner.Dropped(err) {
		more = "+"
	} else if err != nil {
		return false, err
	}
	c.scan.SeenByDueTime(cursorRows(claimed), more == "", time.Now())
	return more == "", nil
}

// lease runs a claim statement in a transaction of its own, and adds its rows to c. It also returns
// the statement's first and last columns.
func (c *claim) lease(ctx context.Context, statement string, pos cursor.Position) (claimed []Claimed, stopped string, oldest int64, err error) {
	s, receipt := c.store, rand.Text()
	var last sql.NullInt64
	err = s.ownPlain(ctx, func(ctx context.Context) (err error) {
		claimed, stopped = nil, ""
		var row claimedRow
		dest := row.dest()
		if s.claimStatement() == "claim_marked" {
			dest = append(dest, &last)
		}
		if _, needed := s.sql["before_claim"]; needed {
			if err := s.rows(ctx, "before_claim", nil, func(scanFunc) error { return nil }); err != nil {
				return err
			}
		}
		if s.sql["claim_due_keys"] != "" {
			if c.byDueTime, err = s.planner.Indexed(ctx); err != nil {
				return err
			}
		}
		if statement == "claim_due_keys" && !c.byDueTime { // the indexes were dropped
			stopped = "+"
			return nil
		}
		return s.rows(ctx, statement, c.args(pos, receipt), func(scan scanFunc) error {
			if err := scan(dest...); err != nil {
				return err
			}
			stopped = max(stopped, value(row.stopped))
			if row.seq != nil {
				if claimed == nil {
					claimed = make([]Claimed, 0, min(max(1, pos.Expected), c.room.Limit))
				}
				claimed = append(claimed, row.claimed(receipt))
			}
			return nil
		})
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return nil, "", 0, err
	}
	c.room.Limit -= len(claimed)
	if c.room.MaxBytes -= totalBytes(claimed); c.room.MaxBytes <= 0 && pos.Full {
		c.scan.RepeatFull()
	}
	if c.rows == nil {
		c.rows = claimed
	} else {
		c.rows = append(c.rows, claimed...)
	}
	return claimed, stopped, last.Int64, nil
}

// claimStatement returns the name of the dialect's claim statement.
func (s *Store) claimStatement() string {
	for _, name := range []string{"claim_marked", "claim_bounded"} {
		if s.sql[name] != "" {
			return name
		}
	}
	return "claim" // a dialect copied from an earlier release
}

// claimsKeyless reports whether the dialect can run claim_keyless, which takes the arguments of claim_marked.
func (s *Store) claimsKeyless() bool {
	return s.sql["claim_keyless"] != "" && s.claimStatement() == "claim_marked"
}

// args returns the arguments of the claim statement, which claim_due_keys and claim_keyless share.
func (c *claim) args(pos cursor.Position, receipt string) []any {
	s, request := c.store, c.room
	args := []any{request.Owner, receipt, request.Lease.Microseconds(), request.Limit, request.PerKey, pos.AfterKey, cursor.MaxKeys, pos.From, pos.Full}
	if s.claimStatement() == "claim" {
		return s.scoped(args...)
	}
	args = append(args, request.MaxBytes)
	if s.queue != nil {
		args = append(args, *s.queue, c.topic)
	}
	if s.claimStatement() == "claim_marked" {
		args = append(args, pos.KeysFrom)
	}
	return args
}
