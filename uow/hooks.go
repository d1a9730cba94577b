package uow

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file has the callbacks that run when a transaction ends.

// hook is a callback of [AfterCommit] or [internalAPI.AfterEnd].
type hook interface{ run(committed bool) }

type (
	endHook    func(committed bool)
	commitHook func()
)

func (h endHook) run(committed bool) { h(committed) }

func (h commitHook) run(committed bool) {
	if committed {
		h()
	}
}

// AfterCommit registers fn to run after the transaction in ctx commits. fn does not run if the
// transaction, or the savepoint in which fn was registered, is rolled back.
//
// fn runs in the goroutine that commits the transaction. The transaction has ended by then,
// so fn must use [Detach](ctx) instead of ctx.
//
// AfterCommit returns [ErrJoined] in a joined transaction, and [ErrNoTransaction] if ctx carries no
// transaction.
func AfterCommit(ctx context.Context, fn func()) error {
	return innermostTx(ctx).registerHook(ctx, commitHook(fn))
}

// AfterEnd registers fn to run once, with true after a
// commit or with false after a rollback. If the savepoint in which fn was registered is rolled
// back, fn runs at that point, with false.
//
// AfterEnd uses the transaction of this unit of work, whereas [AfterCommit] uses the innermost
// transaction. It returns the same errors as AfterCommit.
func (a internalAPI) AfterEnd(ctx context.Context, fn func(committed bool)) error {
	return a.work.findTx(ctx).registerHook(ctx, endHook(fn))
}

// registerHook registers h to run when t ends. t is nil if the context carries no transaction. registerHook can block:
// if the pool has an ambient database, goroutines share t through a session, and registerHook waits for their
// savepoints.
func (t *tx) registerHook(ctx context.Context, h hook) error {
	switch {
	case t == nil:
		return ErrNoTransaction
	case t.joined:
		return ErrJoined
	case t.ended.Load():
		return errUsedAfterEnd
	}

	// Tell the context's observer, if it has one, that the handler has registered a callback. throttle.Intake needs to
	// know of such effects, because a second run of the handler would repeat them.
	txmark.NoteEffect(ctx)
	t.uses.Note()

	if t.session() == nil {
		t.appendHook(h)
		return nil
	}

	// A rollback to a savepoint drops the hooks that were added since it began. Wait for the savepoints
	// of other goroutines to end, so that their rollback cannot drop h.
	t.scope(ctx).AfterOtherSavepoints(func() { t.appendHook(h) })
	return nil
}

// appendHook appends h to the hooks without the checks of registerHook. The first hook is stored in the array
// t.oneHook, which saves an allocation.
func (t *tx) appendHook(h hook) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hooks == nil {
		t.hooks = t.oneHook[:0]
	}
	t.hooks = append(t.hooks, h)
}

// Confirm registers fn to report whether the transaction committed, in case code inside the unit of
// work commits or rolls it back directly. [UnitOfWork.Do] then calls fn with a context that carries
// no transaction. If fn reports a commit, Do does not return [ErrEnded].
//
// Without a registered function, ending the transaction directly is always an error. A later call
// to Confirm replaces the earlier function.
func (internalAPI) Confirm(ctx context.Context, fn func(ctx context.Context) (committed bool, err error)) error {
	t := innermostTx(ctx)
	if t == nil {
		return ErrNoTransaction
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.confirmCommit = fn
	return nil
}

// finish marks the transaction as ended, frees its slot of the pool, and runs its hooks.
func (t *tx) finish(committed bool) {
	t.ended.Store(true)

	// The slot is freed first, because a hook may wait for another handler that needs it.
	t.poolSlot.Release()

	// The added stack frame lets a hook publish without a transaction, even inside another unit of work.
	const firstHook = 0
	introspect.CallAfterEnd(func() { t.runHooksFrom(firstHook, committed) })
}

// runHooksFrom removes the hooks from the given index onward, and runs them. The index is 0 for the whole transaction,
// or the result of hookCount at the start of a savepoint.
func (t *tx) runHooksFrom(first int, committed bool) {
	due := t.takeHooks(first)
	runHooks(due, committed)
}

// takeHooks removes and returns the hooks from index first onward. The caller runs them after t.mu is unlocked.
func (t *tx) takeHooks(first int) []hook {
	t.mu.Lock()
	defer t.mu.Unlock()
	first = min(first, len(t.hooks)) // the hooks are gone if the transaction ended before a nested Do did
	due := t.hooks[first:]

	// Limit the capacity, so that a hook that is added later cannot overwrite one in due.
	t.hooks = t.hooks[:first:first]
	return due
}

// runHooks runs hooks in reverse order. It defers the remaining ones, so that they still run if a hook panics.
func runHooks(hooks []hook, committed bool) {
	if len(hooks) == 0 {
		return
	}

	last := len(hooks) - 1
	defer runHooks(hooks[:last], committed)
	hooks[last].run(committed)
}

// hookCount returns the number of hooks. A savepoint records it, so that its rollback affects only later hooks.
func (t *tx) hookCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.hooks)
}
