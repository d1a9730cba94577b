package inboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// eraseThrottles removes the tenant's name from the tables of package router/throttle, if they are available. It
// must follow the erasure of the messages, because a claim of one of them would add the tenant again.
func (r *eraser) eraseThrottles(ctx context.Context) error {
	err := r.operator.throttleSQL.Require(ctx)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if err != nil {
		return err
	}

	// consumers_of_tenant returns the consumers that have a rate row of the tenant, or have served the tenant last.
	consumers, err := optional.Query(ctx, r.operator.throttleSQL, "consumers_of_tenant", []any{r.erasure.Tenant}, sqlrun.Column[string])
	if err != nil {
		return err
	}

	for _, consumer := range consumers {
		if r.erasure.Consumer != "" && r.erasure.Consumer != consumer {
			continue
		}

		err := r.eraseThrottle(ctx, consumer)
		if r.isLockConflict(err) {
			return fmt.Errorf("another transaction locks the limits of consumer %q; repeat the erasure: %w", consumer, inbox.ErrInFlight)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// eraseThrottle removes the tenant from two rows of one consumer. The consumer's throttle row names the tenant that
// was served last, and that name is cleared. The tenant's rate row holds the state of its rate limit, and is deleted.
// A claim locks the rows in the same order, which prevents a deadlock. Each consumer has a separate transaction, so
// that a lock wait blocks no other consumer.
func (r *eraser) eraseThrottle(ctx context.Context, consumer string) error {
	// Both calls of Do share one transaction. marks.Do is called only because its SQL file, inbox_cancel.sql, has the
	// statement with which withLockWait sets the lock timeout. No mark is read or written.
	return r.operator.facts.marks.Do(ctx, func(ctx context.Context, lockWaitTx optional.Tx) error {
		return r.operator.withLockWait(ctx, lockWaitTx, r.operator.dedup.lockWait, func() error {
			return r.operator.throttleSQL.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
				if _, err := tx.Exec(ctx, "clear_last_tenant", consumer, r.erasure.Tenant); err != nil {
					return err
				}

				_, err := tx.Exec(ctx, "delete_rate", consumer, r.erasure.Tenant)
				return err
			})
		})
	}, eraseTxOption(r.erasure))
}
