package inboxstore

import (
	"cmp"
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// requireFree is the argument of [deadHook.checkProvisional]. A key that was processed under the
// consumer's former name is not free.
func (s *sqlDedup) requireFree(ctx context.Context, key inbox.Key) error {
	if former, renamed := s.renames.Load(key.Consumer); renamed {
		if state, _, err := s.findFormer(ctx, key, former.(string)); err != nil || handled(state) {
			return cmp.Or(err, delivery.ErrDuplicate)
		}
	}
	return s.requireUnhandled(ctx, &record{key: key})
}

// beginDeadHook returns the function that inserts the inbox row of a consumer's dead hook. A hook
// that committed under the consumer's former name counts as a duplicate.
func (s *sqlDedup) beginDeadHook(consumer string) func(context.Context, inbox.Key) (inbox.Outcome, error) {
	return func(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
		if former, renamed := s.renames.Load(consumer); renamed {
			own := key
			own.Consumer = consumer
			if state, _, err := s.findFormer(ctx, own, rowformat.DeadHookConsumer(former.(string))); err != nil || handled(state) {
				return inbox.Duplicate, err
			}
		}
		outcome, _, err := s.deduplicate(ctx, key, delivery.BeginOptions{})
		return outcome, err
	}
}

// requireDeadHookRow returns an error if the transaction of ctx has lost the hook's inbox row.
// After a ROLLBACK statement, PostgreSQL reports a successful commit although nothing is stored.
func (s *sqlDedup) requireDeadHookRow(ctx context.Context, key inbox.Key) error {
	state, err := s.inboxState(ctx, key.Consumer, key.MessageID)
	if err == nil && state == "" {
		return errors.New("the hook rolled back the transaction; return an error instead")
	}
	return err
}

// deadHookCommitted reports whether the hook's inbox row exists although its transaction returned
// an error. The hook may have committed directly, or the response to the commit may have been lost.
// A retry would then run the handler after the compensation.
func (s *sqlDedup) deadHookCommitted(ctx context.Context, key inbox.Key) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	missing, err := s.abandon(ctx, key)
	return err == nil && !missing
}
