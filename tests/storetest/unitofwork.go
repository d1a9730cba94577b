package storetest

import (
	"context"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// UnitOfWorkHarness creates the units of work that [UnitOfWork] tests.
type UnitOfWorkHarness struct {
	// New returns a unit of work on a new, empty database.
	New      func(t testing.TB) *uow.UnitOfWork
	Features Features
}

// UnitOfWork runs the conformance suite for a unit of work and its driver adapter ([uow.Beginner]).
// It checks commits, rollbacks, cancellation, savepoints, joined transactions and commit hooks.
func UnitOfWork(t *testing.T, h UnitOfWorkHarness) {
	singleWriter := h.Features.SingleConnection || h.Features.SingleWriter

	tests := []struct {
		name string
		run  func(*testing.T, *bench)
		omit bool // the subtest does not apply to this store
	}{
		{name: "A3_CommitsWhatReturnedNil", run: commits},
		{name: "A3_NothingIsVisibleBeforeTheCommit", run: uncommittedWritesAreInvisible, omit: singleWriter},
		{name: "A5_RollsBackOnError", run: rollsBackOnError},
		{name: "A5_RollsBackOnPanicWhichGoesOn", run: rollsBackOnPanic},
		{name: "A5_RollsBackOnGoexit", run: rollsBackOnGoexit},
		{name: "A5_RollsBackWhenTheContextEnds", run: rollsBackOnContext},
		{name: "A5_FailedStatementThatIsLetPass", run: failureLetPass},
		{name: "A5_ContextThatEndsAtAnyMoment", run: contextAtAnyMoment},
		{name: "A5_ContextThatEndsDuringAStatement", run: contextDuringStatement, omit: !h.Features.LockTimeout},
		{name: "A16_NestedIsASavepoint", run: nestedDoUsesASavepoint},
		{name: "A16_NestedFailureOfSQLIsUndone", run: nestedStatementFails},
		{name: "A16_SavepointThatCannotBeRestored", run: lostSavepoint},
		{name: "A16_JoinNeverCommits", run: joinNeverCommits},
		{name: "A16_JoinUndoesOnlyItsOwn", run: joinUndoesItsOwn},
		{name: "A16_JoinedTransactionThatCannotBeRestored", run: lostJoin},
		{name: "A16_JoinRefusesForeignTypes", run: joinRefuses},
		{name: "A9_FunctionEndsTheTransaction", run: functionEnds},
		{name: "A9_OutcomeIsAskedWithoutATransaction", run: confirmRunsOutsideTransactions},
		{name: "C9_AfterCommitRunsAfterTheCommit", run: afterCommit},
		{name: "C9_AfterCommitNotAfterARollback", run: afterRollback},
		{name: "C9_AfterCommitFollowsItsSavepoint", run: afterSavepoint},
		{name: "C9_AfterCommitWithoutATransactionOfOurs", run: afterCommitNeedsOwnTransaction},
		{name: "D4_NothingIsOpenAfterManyAtOnce", run: concurrentUnitsLeakNothing},
	}

	for _, test := range tests {
		if !test.omit {
			t.Run(test.name, func(t *testing.T) { test.run(t, newBench(t, h.New(t), h.Features)) })
		}
	}

	t.Run("A3_TwoDatabases", func(t *testing.T) {
		twoDatabases(t, newBench(t, h.New(t), h.Features), newBench(t, h.New(t), h.Features))
	})
}

// writeEffect returns a function that records one effect and then returns err.
func (b *bench) writeEffect(name string, err error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := b.effect(ctx, name); err != nil {
			return err
		}
		return err
	}
}
