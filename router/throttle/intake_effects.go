package throttle

import (
	"context"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file keeps the other effects of an intake's handler, such as its writes and returned messages, from
// repeating. An intake stores a broker's message for a throttled consumer, the target. If the message becomes dead
// there, the store normally deletes the intake's inbox row, so that the message can pass the handler again. After a
// run with effects, that row must be retained instead; see [delivery.Effects].

// callAndDetectWrites calls describe, which runs the function that the application has passed to Intake. It records an
// effect if describe writes in the handler's transaction, which ctx carries.
//
// Such functions often read, for example to look up a tenant, and only the database can tell a read from a write.
// callAndDetectWrites therefore compares the session's count of writes before the first use of the transaction and
// after describe. A function that does not use the transaction costs no statement.
func (t *transfer) callAndDetectWrites(ctx context.Context, describe func() error) error {
	intakes := intakesOf(t.store)

	// Effects matter only if the store supports intakes, and the intake has an inbox row that could be retained.
	if intakes == nil || !t.opts.Intake.HasRow() {
		return describe()
	}

	var (
		firstUse  sync.Once
		counted   bool
		before    delivery.WriteCount
		beforeErr error
	)
	countBefore := func() {
		// A leased handler has no transaction. It runs at least once, so its own transactions can repeat anyway.
		if sqlrun.InTransaction(ctx, t.store.UnitOfWork()) {
			counted = true
			before, beforeErr = intakes.CountWrites(ctx)
		}
	}

	// While describe runs, a use of the database does not count as an effect. The first use calls countBefore instead.
	describeErr := t.effects.InterceptDatabaseUse(func() { firstUse.Do(countBefore) }, describe)
	firstUse.Do(func() {}) // waits for a count that another goroutine has begun, and prevents a later one
	if !counted {
		return describeErr
	}

	// The count is also needed after an error, because a handler can ignore that error and commit.
	after, afterErr := intakes.CountWrites(ctx)

	// If the database cannot count writes, assume that describe has written. Retaining a row needlessly only keeps the
	// message from passing the intake again, whereas deleting it could repeat a write.
	if !before.Known || before != after {
		t.effects.AddedEffect()
	}

	// The application's error is returned as it is. An error of a count is the store's, and is classified as such.
	if describeErr != nil {
		return describeErr
	}
	if beforeErr != nil {
		return classifyStoreError(beforeErr)
	}
	return classifyStoreError(afterErr)
}

// retainRowAfterEffects makes sure that the intake's inbox row outlasts the message's death if the handler has
// effects. It is called after the target has stored or skipped the message with the given ID, which outcome tells
// apart.
//
// t.opts.Intake.Retained is true if the handler had effects before the message was passed to Accept. Retain sets the
// same flag in the target's stored message, and restores the intake's inbox row if Accept has deleted it.
func (t *transfer) retainRowAfterEffects(ctx context.Context, id string, outcome inboxstore.Outcome) error {
	in := t.opts.Intake
	intakes := intakesOf(t.store)
	if intakes == nil || !in.HasRow() {
		return nil
	}

	if in.Retained && outcome == inboxstore.Accepted {
		return nil // the message was just stored with the flag
	}

	// The target has skipped the message. Its stored message is from an earlier run, which may have had no effects,
	// and so may lack the flag.
	if in.Retained && sqlrun.InTransaction(ctx, t.store.UnitOfWork()) {
		return intakes.Retain(ctx, t.opts.Target, id, in)
	}

	// The handler can still write or return messages after the intake has returned. Register a function that runs
	// just before the commit, and only if the run has had an effect by then.
	t.effects.OnCommitWithEffects(func(ctx context.Context) error {
		err := intakes.Retain(ctx, t.opts.Target, id, in)

		// Some errors must not fail a handler that has succeeded, for example if it has ended its transaction itself.
		if pipeline.MayCommitDespite(err) {
			return nil
		}
		return classifyStoreError(err)
	})
	return nil
}
