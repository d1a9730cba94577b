package storetest

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// InboxStore is the deduplication store that [Inbox] tests.
type InboxStore = middleware.InboxStore

// Purger is a store that can delete rows whose retention has expired.
type Purger interface {
	Purge(ctx context.Context, keep inboxstore.Retention, limit int) (int64, error)
}

// Checker is a store that can verify that its database is ready for use.
type Checker interface {
	Check(ctx context.Context) error
}

// ShortWait and LongWait are the lock wait timeouts that the suites expect. Configure ShortWait on
// the stores that a harness's Impatient function creates, and LongWait on all other stores.
const (
	ShortWait = 200 * time.Millisecond
	LongWait  = time.Minute
)

// InboxHarness creates the stores that [Inbox] tests.
type InboxHarness struct {
	// New returns a store and its unit of work on a new, empty database. The store must wait up to
	// [LongWait] for a concurrent delivery of the same message. With a shorter timeout, a brief
	// stall of the machine can fail the suite.
	New func(t testing.TB) (*uow.UnitOfWork, InboxStore)
	// Impatient is like New, but the store's lock wait timeout is [ShortWait]. If Impatient is nil,
	// the timeout is not tested.
	Impatient func(t testing.TB) (*uow.UnitOfWork, InboxStore)
	Features  Features
}

// Inbox runs the conformance suite for an inbox store. It checks deduplication, atomicity with the
// handler's writes, and concurrent deliveries of the same message.
//
// Inbox also tests each of these optional interfaces that the store implements: [Purger], [Checker],
// [DeadLetters], [middleware.Seer] and [middleware.BatchStore]. The stores of package inboxstore
// implement all of them.
func Inbox(t *testing.T, h InboxHarness) {
	_, probe := h.New(t)
	_, hasBatches := probe.(middleware.BatchStore)
	_, hasDeadLetters := probe.(DeadLetters)
	_, canForget := probe.(forgetter)

	singleConnection := h.Features.SingleConnection
	singleWriter := singleConnection || h.Features.SingleWriter

	tests := []struct {
		name string
		run  func(*testing.T, *inboxBench)
		omit bool // the subtest does not apply to this store
	}{
		{name: "A1_EveryConsumerTakesAMessageOnce", run: oncePerConsumer},
		{name: "A1_IdsCompareByteByByte", run: byteByByte},
		{name: "A1_LongestIdsAreNotCut", run: longestIds},
		{name: "A1_KnownIDIsADuplicateOrAConflict", run: knownIDIsADuplicateOrAConflict, omit: !hasBatches},
		{name: "A2_BusinessKeyIsASecondIdentity", run: businessKey},
		{name: "A2_BusinessKeyOfAFailedMessageIsFree", run: businessKeyIsFree},
		{name: "A3_RowAndEffectStandOrFallTogether", run: rowAndEffectAreAtomic},
		{name: "A3_SwallowedSQLErrorIsNoHalfSuccess", run: swallowedError},
		{name: "A3_FailedCommitIsNoSuccess", run: failedCommit, omit: !h.Features.DeferredKeys},
		{name: "A3_NoTransactionIsLoud", run: noTransaction},
		{name: "A4_ProcessedIsSkippedHoweverOften", run: processedMessageIsSkipped},
		{name: "A4_DeadRunsAgain", run: deadMessageRunsAgain},
		{name: "A4_DeadRevivedKeepsItsBusinessKey", run: deadBusinessKey},
		{name: "A4_BuryLeavesAHandledMessageAlone", run: buryHandled},
		{name: "A4_SeenKnowsWhatIsProcessed", run: seenReportsProcessedMessages},
		{name: "A4_SeenNeitherWaitsNorJoins", run: seenNeitherWaitsNorJoins, omit: singleConnection},
		{name: "A4_BatchFiltersDuplicates", run: batchFiltersDuplicates, omit: !hasBatches},
		{name: "A5_BatchThatFailsLeavesNoRow", run: batchFails, omit: !hasBatches},
		{name: "A6_BatchWaitsForADelivery", run: batchWaits, omit: !hasBatches || singleConnection},
		{name: "A6_BatchesAtOnce", run: batchesAtOnce, omit: !hasBatches},
		{name: "D6_TextInABatchIsOnlyText", run: batchTreatsTextAsData, omit: !hasBatches},
		{name: "A11_BatchRefusesWhatNoDatabaseKeeps", run: invalidBatchIsRejected, omit: !hasBatches},
		{name: "A5_HandlerThatFailsLeavesNoRow", run: failedHandlerLeavesNoRow},
		{name: "B6_FailuresAreCountedOutsideTheTransaction", run: failuresAreCounted, omit: !hasDeadLetters},
		{name: "B6_FailureWaitsForNoDelivery", run: failureDoesNotWait, omit: !hasDeadLetters || singleWriter},
		{name: "B6_DeadMessageIsKeptWhole", run: deadMessageIsStoredWhole, omit: !hasDeadLetters},
		{name: "B7_DeadMessagesAreListed", run: deadListed, omit: !hasDeadLetters},
		{name: "B7_ReplayedMessageIsHandledOnce", run: deadReplayed, omit: !hasDeadLetters},
		{name: "B7_ReplayInPagesComesToAnEnd", run: deadReplayedInPages, omit: !hasDeadLetters},
		{name: "B7_BulkReplaySkipsReusedRows", run: bulkReplaySkipsReused, omit: !hasDeadLetters},
		{name: "B7_ReplayAndDeliveryAtOnce", run: replayWaitsForADelivery, omit: !hasDeadLetters || singleConnection},
		{name: "B7_ReplayBeginsAnew", run: replayResetsFailures, omit: !hasDeadLetters},
		{name: "B7_DiscardedMessageIsGone", run: deadDiscarded, omit: !hasDeadLetters},
		{name: "B6_BuryWaitsForADelivery", run: buryWaitsForADelivery, omit: !hasDeadLetters || singleConnection},
		{name: "A18_B7_HandledMessageIsNeverDeadAgain", run: deadForgotten, omit: !hasDeadLetters},
		{name: "A18_FailuresArePurgedByAge", run: failuresPurged, omit: !hasDeadLetters},
		{name: "A18_DeadMessageOutlivesItsFailureCount", run: deadOutlivesFailureCount, omit: !hasDeadLetters},
		{name: "A6_SecondWaitsAndSkips", run: secondSkips, omit: singleConnection},
		{name: "A6_SecondWaitsAndRunsAfterARollback", run: secondRuns, omit: singleConnection},
		{name: "A6_TwoThatWaitWhenTheFirstFails", run: twoWait, omit: singleConnection},
		{name: "A6_BusinessKeyRaces", run: businessKeyRaces, omit: singleConnection},
		{name: "A6_ManyAtOnce", run: manyAtOnce},
		{name: "A6_OthersDoNotWait", run: othersDoNotWait, omit: singleWriter},
		{name: "A6_LockTimeoutOfTheHandlerIsUntouched", run: lockTimeoutUntouched, omit: !h.Features.LockTimeout},
		{name: "A7_UniqueViolationIsTheHandlers", run: uniqueViolation},
		{name: "A7_RowBehindTheSnapshot", run: behindSnapshot, omit: singleWriter},
		{name: "A9_HandlerEndsTheTransactionItself", run: handlerEndsTheTransaction},
		{name: "A9_SharedTransactionIsCommittedByNobodyElse", run: sharedTransaction, omit: !hasBatches},
		{name: "A11_IdsThatNoDatabaseKeeps", run: invalidKeysAreRejected},
		{name: "A16_JoinedRowIsTheOwners", run: joinedRowBelongsToTheOwner},
		{name: "A18_PurgesByAgeInChunks", run: purgeDeletesInChunks},
		{name: "A18_PurgeSparesWhatIsUnderWay", run: purgeUnderWay, omit: singleWriter},
		{
			name: "F9_ForgottenMessagesAreHandledAgain",
			run:  forgottenMessagesRunAgain,
			omit: !canForget || !hasDeadLetters,
		},
		{name: "D6_TextFromOutsideIsOnlyText", run: hostileText},
		{name: "A14_CheckAcceptsMigratedTables", run: checkAcceptsMigratedTables},
	}

	for _, test := range tests {
		if test.omit {
			continue // not t.Skip, because nothing is missing from the run
		}
		t.Run(test.name, func(t *testing.T) { test.run(t, newInboxBench(t, h.New, h.Features)) })
	}

	if h.Impatient == nil {
		return
	}

	t.Run("A6_InFlightAfterTheBound", func(t *testing.T) { inFlight(t, newInboxBench(t, h.Impatient, h.Features)) })
	t.Run("A6_InFlightAfterTheBoundForADeadRow", func(t *testing.T) {
		inFlightDead(t, newInboxBench(t, h.Impatient, h.Features))
	})
	if hasDeadLetters && !h.Features.SingleWriter {
		t.Run("B7_ReplayPassesOverWhatIsBeingHandled", func(t *testing.T) {
			replayPassesOver(t, newInboxBench(t, h.Impatient, h.Features))
		})
	}

	t.Run("A6_JoinedTransactionSurvivesTheBound", func(t *testing.T) {
		inFlightJoined(t, newInboxBench(t, h.Impatient, h.Features))
	})
}

// inboxBench is a test fixture with an initially empty inbox. It checks requireInvariant when the test ends.
type inboxBench struct {
	*bench
	store InboxStore
}

func newInboxBench(t *testing.T, open func(testing.TB) (*uow.UnitOfWork, InboxStore), f Features) *inboxBench {
	work, store := open(t)
	b := &inboxBench{bench: newBench(t, work, f), store: store}
	t.Cleanup(func() { b.requireInvariant(t) })
	return b
}

// requireInvariant checks the inbox's central guarantee: a message has an inbox row if and only if
// its handler's effect was committed, and no effect was committed twice.
func (b *inboxBench) requireInvariant(t *testing.T) {
	if t.Failed() {
		return // the earlier failure is more informative
	}

	effects := b.effects(t)
	for name, n := range effects {
		require.Equal(t, 1, n, "effects of %q: double=%d", name, n-1)
		outcome, err := b.probeOutcome(keyOfEffect(name))
		require.NoError(t, err)
		require.Equal(t, inbox.Duplicate, outcome, "%q has an effect, but no row", name)
	}

	if b.Rows == "" {
		return
	}

	require.NoError(t, b.work.Do(context.Background(), func(ctx context.Context) error {
		rows, err := query[int](ctx, b.work, b.Rows)
		require.Equal(t, []int{len(effects)}, rows, "rows of handled messages, effects")
		return err
	}))
}

var errProbeOnly = errors.New("only looking")

// probeOutcome returns the outcome of TryBegin for the message, and rolls the transaction back.
func (b *inboxBench) probeOutcome(key inbox.Key) (outcome inbox.Outcome, err error) {
	err = b.work.Do(context.Background(), func(ctx context.Context) error {
		var err error
		outcome, err = b.store.TryBegin(ctx, key)
		if err != nil {
			return err
		}
		return errProbeOnly
	}, uow.Retry(retries))
	if errors.Is(err, errProbeOnly) {
		err = nil
	}

	return outcome, err
}

// requireFresh checks that a delivery of the message would run the handler.
func (b *inboxBench) requireFresh(t *testing.T, key inbox.Key) {
	t.Helper()
	outcome, err := b.probeOutcome(key)
	require.NoError(t, err)
	require.Equal(t, inbox.Fresh, outcome, "%+q", key)
}

// deliver simulates the middleware for one delivery. In one transaction, it writes the inbox row,
// records an effect, and calls fn if it is not nil.
func (b *inboxBench) deliver(
	ctx context.Context,
	key inbox.Key,
	fn func(ctx context.Context) error,
) (outcome inbox.Outcome, err error) {
	err = b.work.Do(ctx, func(ctx context.Context) error {
		var err error
		outcome, err = b.store.TryBegin(ctx, key)
		if err != nil {
			return err
		}

		switch outcome {
		case inbox.InFlight:
			return inbox.ErrInFlight
		case inbox.Duplicate:
			return nil
		}

		if err := b.effect(ctx, effectName(key)); err != nil {
			return err
		}

		if fn != nil {
			if err := fn(ctx); err != nil {
				return err
			}
		}

		return b.store.Complete(ctx, key)
	}, uow.Retry(retries))
	return outcome, err
}

// requireOutcome delivers a message and checks the outcome.
func (b *inboxBench) requireOutcome(t *testing.T, want inbox.Outcome, key inbox.Key) {
	t.Helper()
	outcome, err := b.deliver(t.Context(), key, nil)
	require.NoError(t, err)
	require.Equal(t, want, outcome, "%+q", key)
}

// keyFor returns a key with the given message ID, a fixed consumer and no idempotency key.
func keyFor(messageID string) inbox.Key { return inbox.Key{Consumer: "consumer", MessageID: messageID} }

// usesSnapshots reports whether each transaction reads from a single snapshot, as at Repeatable Read
// and above.
func (b *inboxBench) usesSnapshots() bool { return b.work.Isolation() >= sql.LevelRepeatableRead }
