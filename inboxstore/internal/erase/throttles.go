package erase

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// throttleGrants are the statements that let a role erase a tenant from the throttle's tables.
const throttleGrants = "GRANT SELECT, UPDATE ON inbox_stored_throttles TO <role>; GRANT SELECT, DELETE ON inbox_stored_rates TO <role>;"

// checkThrottles reports whether the database has the optional tables of package router/throttle. It fails if they
// exist and the role cannot erase a tenant from them.
func (r *call) checkThrottles(ctx context.Context) (exist bool, err error) {
	// MySQL's catalog omits a table on which the role has no privilege. The throttle's indexes on inbox_stored then show
	// that its migration has run.
	var inCatalog, hasIndexes bool
	db := r.db
	err = db.Do(ctx, func(ctx context.Context) error {
		_, err := db.Row(ctx, "has_throttle_tables", nil, &inCatalog, &hasIndexes)
		return err
	}, uow.ReadOnly())
	if err != nil {
		return false, err
	}
	if !inCatalog && !hasIndexes {
		return false, nil
	}

	// No consumer has the empty name, so this tests the privileges and changes nothing.
	err = r.eraseThrottle(ctx, "")
	onlyIndexesRemain := !inCatalog && db.Work().Class(err) == dialect.Missing
	if onlyIndexesRemain {
		return false, nil
	}
	if dberror.IsPermissionDenied(err) {
		grants := db.Work().Dialect().Rewrite(throttleGrants)
		return false, fmt.Errorf("the tables of package throttle can hold the tenant's name: %w; run for this role: %s", err, grants)
	}
	if err != nil {
		return false, fmt.Errorf("the tables of package throttle can hold the tenant's name: %w", err)
	}

	return true, nil
}

// eraseThrottles removes the tenant's name from the tables of package router/throttle. It must follow the erasure of
// the messages, because a claim of one of them would add the tenant again.
func (r *call) eraseThrottles(ctx context.Context) error {
	// list_consumers_of_tenant returns the consumers that have a rate row of the tenant, or have served the tenant last.
	consumers, err := sqlrun.Query(ctx, r.db, "list_consumers_of_tenant", []any{r.erasure.Tenant}, sqlrun.Column[string])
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
func (r *call) eraseThrottle(ctx context.Context, consumer string) error {
	db := r.db
	return db.Do(ctx, func(ctx context.Context) error {
		return r.locks.Do(ctx, r.locks.Wait, func() error {
			if _, err := db.Exec(ctx, "clear_last_tenant", consumer, r.erasure.Tenant); err != nil {
				return err
			}

			_, err := db.Exec(ctx, "delete_rate", consumer, r.erasure.Tenant)
			return err
		})
	}, eraseTxOption(r.erasure))
}
