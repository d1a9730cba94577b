package batch

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// A message that a cqrs processor ignores must leave no inbox row; see [attempts.Stage.FailIgnored]. A rollback would undo the
// other messages of a shared transaction too, so this file deletes the rows before the commit instead.

// errAcceptedMustRun rolls back a shared transaction that has deleted an accepted message which must become dead. The
// claim keeps such a message out of shared transactions, unless only a broker's copy of it has failed.
var errAcceptedMustRun = errors.New("cqrs ignored an accepted message whose copy had failed")

// dropIgnored deletes the rows of t.ignored in the transaction of ctx, and sets t.histories.
func (t *sharedTx) dropIgnored(ctx context.Context) error {
	if len(t.ignored) == 0 {
		return nil
	}

	anyHandlerRan := len(t.started) > len(t.ignored)
	histories, err := attempts.DropIgnored(ctx, t.ignored[0].msg, keysOf(t.ignored), anyHandlerRan)
	if err != nil {
		return err
	}

	t.histories = make(map[*member]delivery.History, len(t.ignored))
	for i, m := range t.ignored {
		t.histories[m] = histories[i]
	}
	return nil
}

// requireNoneLost fails the transaction if dropIgnored has deleted the only row of a message that must become dead.
func (t *sharedTx) requireNoneLost() error {
	for _, m := range t.ignored {
		if t.histories[m].MustRun && m.key.Claim != nil {
			t.failed = append(t.failed, m)
		}
	}

	if len(t.failed) > 0 {
		return errAcceptedMustRun
	}
	return nil
}

// dropIgnoredAfterCommit deletes the rows of ignored messages that a later message's handler has committed. If that
// fails, they count as processed.
func (t *sharedTx) dropIgnoredAfterCommit() {
	if len(t.ignored) == 0 || t.histories != nil {
		return
	}

	first := t.ignored[0]
	ctx, cancel := context.WithTimeout(context.WithoutCancel(first.ctx), failure.WriteTimeout)
	defer cancel()

	if err := t.work.Do(txmark.OutsideTransaction(ctx), t.dropIgnored); err != nil {
		t.histories = nil
		attempts.LogIgnoredNotDropped(first.msg, first.key, err)
	}
}

// repeatsIgnored reports whether m has the ID or idempotency key of an ignored message. The row that has made m a
// duplicate or a conflict may then be deleted.
func (t *sharedTx) repeatsIgnored(m *member) bool {
	return slices.ContainsFunc(t.ignored, func(ignored *member) bool {
		return knownid.Judge(knownid.Earlier{Key: ignored.key}, m.key) != knownid.Unrelated
	})
}
