package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// undecodableDelay is the backoff of an undecodable message that could not be marked as dead.
const undecodableDelay = time.Minute

// buryUndecodable marks messages as dead if their row could not be decoded, and returns the
// remaining rejections. The forwarder identifies such a row by allowing it only one rejection
// (Allowed == 1).
//
// The queue's Reject method cannot do this, because it does not delete the message's inbox row.
func (s *source) buryUndecodable(ctx context.Context, rejections []outboxstore.Rejection) (left []outboxstore.Rejection) {
	store, _ := s.store.lifecycle().(*Store) // Memory does not encode its messages
	for _, r := range rejections {
		if r.Allowed == 1 {
			err := errors.ErrUnsupported
			if store != nil && store.hasLifecycle() {
				err = store.buryRejected(ctx, r)
			}
			if err == nil {
				continue
			}
			r.Delay, r.Error = undecodableDelay, fmt.Sprintf("%s; marking the message as dead failed: %v", r.Error, err)
		}
		left = append(left, r)
	}
	return left
}

// buryRejected marks the stored message that rejection refers to as dead. If the row is a delayed
// retry and another delivery has already processed the message, it deletes the row instead.
func (s *Store) buryRejected(ctx context.Context, rejection outboxstore.Rejection) error {
	return s.write(ctx, func(ctx context.Context, text textFunc) error {
		r, err := s.lock(ctx, rejection.Lease)
		if err != nil {
			return err
		}
		r.fail(rejection.Error, r.attempts+1)
		if err := s.markDead(ctx, r, text); errors.Is(err, delivery.ErrDuplicate) {
			return s.deleteRetry(ctx, r.key)
		} else if err != nil {
			return err
		}
		if _, err = s.exec(ctx, "forget", r.key.Consumer, r.key.MessageID); err == nil {
			err = s.recordDeath(ctx, r, text)
		}
		return err
	})
}
