package inboxstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// fence marks accepted messages as handled, if their receipts are still current: a receipt is a fencing token. It is the first
// statement of the unit of work of ctx. [inbox.Fresh]: the mark holds once the transaction is committed, and until that has ended nobody
// else can claim the message. [inbox.Duplicate]: it has been handled meanwhile. [inbox.InFlight]: the lease has run out and another
// delivery has the message. No two keys may be of one row.
func (s *Store) fence(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	outcomes, fenced := make([]inbox.Outcome, len(keys)), make([]bool, len(keys))
	claims, leases := make([]*claim, len(keys)), make([]outboxstore.Lease, len(keys))
	for i, key := range keys {
		c := claimOf(s, key)
		claims[i], leases[i], outcomes[i] = c, c.lease, inbox.InFlight
		c.begin()
		defer func() {
			if !fenced[i] {
				c.end(outcomes[i] == inbox.Duplicate)
			}
		}()
	}
	current, err := s.complete(ctx, leases)
	if err != nil {
		return outcomes, fmt.Errorf("inboxstore: fence: %w", err)
	}
	for i, c := range claims {
		if !current[c.lease.Seq] {
			state, _, err := s.find(ctx, keys[i])
			if err != nil {
				return outcomes, err
			}
			if state == stateProcessed {
				outcomes[i] = inbox.Duplicate
			}
			continue
		}
		if err := s.work.AfterEnd(ctx, c.end); err != nil {
			return outcomes, err
		}
		outcomes[i], fenced[i] = inbox.Fresh, true
	}
	return outcomes, nil
}

// complete marks messages as handled, in the transaction of ctx, and returns the numbers of those whose
// lease is the current one.
func (s *Store) complete(ctx context.Context, leases []outboxstore.Lease) (seqs map[int64]bool, err error) {
	text, err := wireLeases(leases)
	if err != nil {
		return nil, err
	}
	seqs = map[int64]bool{}
	var path string
	err = s.each(ctx, "fence", []any{text}, func(scan func(...any) error) error {
		var handled any // a number, or text: the number and the schemas of the path
		if err := scan(&handled); err != nil {
			return err
		}
		if raw, ok := handled.([]byte); ok {
			handled = string(raw)
		}
		number, schemas, _ := strings.Cut(fmt.Sprint(handled), " ")
		seq, err := strconv.ParseInt(number, 10, 64)
		seqs[seq], path = true, schemas
		return err
	})
	if err == nil && len(seqs) > 0 {
		err = errors.Join(s.keepTables(ctx, path), s.second(ctx, "fence_ledger", text))
	}
	return seqs, err
}

// wireLeases writes leases as the one parameter in which they travel.
func wireLeases(leases []outboxstore.Lease) (string, error) {
	type wireLease struct {
		Seq     int64  `json:"seq"`
		Receipt string `json:"receipt"`
	}
	list := make([]wireLease, len(leases))
	for i, l := range leases {
		list[i] = wireLease{l.Seq, l.Receipt}
	}
	text, err := json.Marshal(list)
	return string(text), err
}

// second runs what some databases need before or after another statement, such as its second half.
func (s *Store) second(ctx context.Context, name string, args ...any) error {
	if !s.has(name) {
		return nil
	}
	return s.each(ctx, name, args, func(func(...any) error) error { return nil })
}

// completeOwn is complete in a transaction of its own, which runs to its end although ctx has been
// cancelled: what was handled is handled.
func (s *Store) completeOwn(ctx context.Context, leases []outboxstore.Lease) (seqs map[int64]bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	err = s.own(ctx, func(ctx context.Context) error {
		seqs, err = s.complete(ctx, leases)
		return err
	})
	return seqs, err
}

const settleTimeout = 10 * time.Second

// completeUnhandled finishes an accepted message that a middleware has filtered out. As for a broker's message,
// no inbox row remains, so the message can be sent again.
func (s *Store) completeUnhandled(ctx context.Context, held *claim) error {
	err := s.own(ctx, func(ctx context.Context) error {
		if current, err := s.complete(ctx, []outboxstore.Lease{held.lease}); err != nil || !current[held.lease.Seq] {
			return cmp.Or(err, inbox.ErrInFlight)
		}
		if _, err := s.exec(ctx, "forget", held.key.Consumer, held.key.MessageID); err != nil {
			return err
		}
		_, err := s.exec(ctx, "unstage", held.key.Consumer, held.key.MessageID)
		return err
	})
	held.settle(err == nil)
	return err
}
