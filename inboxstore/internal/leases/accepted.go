package leases

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file completes the accepted messages of leased handlers, whose leases the subscriber holds.

// completion is the write that marks an accepted message as processed.
type completion struct {
	key     inbox.Key
	claim   *rowclaim.Claim
	outcome inbox.Outcome // the result
}

func (c *completion) message() groupcommit.Message {
	return groupcommit.Message{Consumer: c.key.Consumer, ID: c.key.MessageID, Seq: c.claim.Lease.Seq}
}

// IsDelivering implements storeapi.Leases.IsDelivering.
func (s *Table) IsDelivering(key inbox.Key) bool { return rowclaim.Accepted(s.db.Work(), key) != nil }

// CompleteAccepted implements storeapi.Leases.CompleteAccepted.
func (s *Table) CompleteAccepted(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	claim := rowclaim.Accepted(s.db.Work(), key)
	if claim == nil {
		return inbox.InFlight, errors.New("inboxstore: no subscriber of this store is delivering the message")
	}

	write := &completion{key: key, claim: claim}
	err := claim.Write(func() error { return s.completions.Write(ctx, claim.ScopeIn(s.db.Work()), write) })
	if err != nil {
		return inbox.InFlight, err
	}
	return write.outcome, nil
}

// completeAll fences the messages, in the transaction of ctx.
func (s *Table) completeAll(ctx context.Context, writes []*completion, _ inboxtx.Escape) error {
	keys := make([]inbox.Key, len(writes))
	for i, w := range writes {
		keys[i] = w.key
	}

	outcomes, err := s.dedup.TryBeginBatch(ctx, keys, delivery.BeginOptions{})
	if err != nil {
		return err
	}

	for i, w := range writes {
		w.outcome = outcomes[i]
	}
	return nil
}
