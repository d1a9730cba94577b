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

// fence marks accepted messages as processed if their lease tokens are still current, so the lease
// token acts as a fencing token. It runs as the first statement in the unit of work of ctx. No two
// keys may refer to the same row. Each outcome is one of:
//   - [inbox.Fresh]: the message is processed if the transaction commits. It cannot be claimed
//     again while the transaction is open.
//   - [inbox.Duplicate]: another delivery has processed the message.
//   - [inbox.InFlight]: the lease is lost, and the message is not processed yet.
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
		return outcomes, fmt.Errorf("inboxstore: mark a message stored with Accept as processed: %w", err)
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

// complete marks messages as processed in the transaction of ctx, if their leases are still
// current. It returns the row numbers of the messages that it marked.
func (s *Store) complete(ctx context.Context, leases []outboxstore.Lease) (seqs map[int64]bool, err error) {
	statement, args, err := s.fencing(leases)
	if err != nil {
		return nil, err
	}
	seqs = map[int64]bool{}
	var path string
	read := func(scan func(...any) error) error {
		var handled any // the row number, or text with the row number and the search path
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
	}
	err = s.planner.WhileSmall(ctx, s.sql["before_"+statement], func() error { return s.each(ctx, statement, args, read) })
	if err == nil && len(seqs) > 0 {
		err = errors.Join(s.keepTables(ctx, path), s.second(ctx, "fence_ledger", args...))
	}
	return seqs, err
}

// fencing returns the name and arguments of the statement that marks the leased messages as
// processed. fence_ledger takes the arguments of fence, so it rules out fence_one.
func (s *Store) fencing(leases []outboxstore.Lease) (statement string, args []any, err error) {
	if len(leases) == 1 && s.has("fence_one") && !s.has("fence_ledger") {
		return "fence_one", []any{leases[0].Seq, leases[0].Receipt}, nil
	}
	text, err := wireLeases(leases)
	return "fence", []any{text}, err
}

// wireLeases encodes leases as JSON, for use as a single statement parameter.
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

// second runs the named SQL statement, or does nothing if the dialect does not define it. Some
// databases need such a follow-up statement for a step that others perform in one.
func (s *Store) second(ctx context.Context, name string, args ...any) error {
	if !s.has(name) {
		return nil
	}
	return s.each(ctx, name, args, func(func(...any) error) error { return nil })
}

// completeOwn runs complete in a separate transaction. It ignores the cancellation of ctx, because
// messages that were already handled must still be marked as processed.
func (s *Store) completeOwn(ctx context.Context, leases []outboxstore.Lease) (seqs map[int64]bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	err = s.ownPlain(ctx, func(ctx context.Context) error {
		seqs, err = s.complete(ctx, leases)
		return err
	})
	return seqs, err
}

const settleTimeout = 10 * time.Second

// completeUnhandled finishes an accepted message that a middleware acked without running the
// handler. It deletes the message's inbox row, so that a later message with the same ID is not
// skipped as a duplicate. A message from a broker that is filtered out in this way leaves no inbox
// row either.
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
