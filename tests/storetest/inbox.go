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

// Burier is a store that can record a message as dead (a dead letter).
type Burier = middleware.Burier

// Purger is a store that can delete rows whose retention has expired.
type Purger interface {
	Purge(ctx context.Context, keep inboxstore.Retention, limit int) (int64, error)
}

// Seer is a store that can check for a duplicate outside a transaction. Seen reports whether the
// message is known to be a duplicate.
type Seer interface {
	Seen(ctx context.Context, key inbox.Key) (bool, error)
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
// Inbox also tests each of these optional interfaces that the store implements: [Burier], [Purger],
// [Seer], [Checker], [Batcher], [DeadLetters] and [middleware.SharedStore]. A store that implements
// DeadLetters must also implement Purger. Its method ForgetProcessed is tested if it has one.
func Inbox(t *testing.T, h InboxHarness) {
	_, probe := h.New(t)
	_, batches := probe.(Batcher)

	_, shared := probe.(middleware.SharedStore)
	_, operated := probe.(DeadLetters)
	_, forgets := probe.(forgetter)
	tests := []struct {
		name string
		when bool
		run  func(*testing.T, *inboxBench)
	}{
		{"A1_EveryConsumerTakesAMessageOnce", true, oncePerConsumer},
		{"A1_IdsCompareByteByByte", true, byteByByte},
		{"A1_LongestIdsAreNotCut", true, longestIds},
		{"A2_BusinessKeyIsASecondIdentity", true, businessKey},
		{"A2_BusinessKeyOfAFailedMessageIsFree", true, businessKeyIsFree},
		{"A3_RowAndEffectStandOrFallTogether", true, together},
		{"A3_SwallowedSQLErrorIsNoHalfSuccess", h.Features.SQL, swallowedError},
		{"A3_FailedCommitIsNoSuccess", h.Features.DeferredKeys, failedCommit},
		{"A3_NoTransactionIsLoud", true, noTransaction},
		{"A4_ProcessedIsSkippedHoweverOften", true, processed},
		{"A4_DeadRunsAgain", true, dead},
		{"A4_DeadRevivedKeepsItsBusinessKey", true, deadBusinessKey},
		{"A4_BuryLeavesAHandledMessageAlone", true, buryHandled},
		{"A4_SeenKnowsWhatIsProcessed", true, seen},
		{"A4_SeenNeitherWaitsNorJoins", !h.Features.SingleConnection, seenBeside},
		{"A4_BatchFiltersDuplicates", batches, batch},
		{"A5_BatchThatFailsLeavesNoRow", batches, batchFails},
		{"A6_BatchWaitsForADelivery", batches && h.Features.SQL && !h.Features.SingleConnection, batchWaits},
		{"A6_BatchesAtOnce", batches, batchesAtOnce},
		{"D6_TextInABatchIsOnlyText", batches, batchText},
		{"A11_BatchRefusesWhatNoDatabaseKeeps", batches, batchFaults},
		{"A5_HandlerThatFailsLeavesNoRow", true, abandoned},
		{"B6_FailuresAreCountedOutsideTheTransaction", operated, failures},
		{"B6_FailureWaitsForNoDelivery", operated && !h.Features.SingleConnection && !h.Features.SingleWriter, failureBeside},
		{"B6_DeadMessageIsKeptWhole", operated, deadKept},
		{"B7_DeadMessagesAreListed", operated, deadListed},
		{"B7_ReplayedMessageIsHandledOnce", operated, deadReplayed},
		{"B7_ReplayInPagesComesToAnEnd", operated, deadReplayedInPages},
		{"B7_BulkReplaySkipsReusedRows", operated, bulkReplaySkipsReused},
		{"B7_ReplayAndDeliveryAtOnce", operated && !h.Features.SingleConnection, deadReplayedBeside},
		{"B7_ReplayBeginsAnew", operated, deadBeginsAnew},
		{"B7_DiscardedMessageIsGone", operated, deadDiscarded},
		{"B6_BuryWaitsForADelivery", operated && !h.Features.SingleConnection, buryBeside},
		{"A18_B7_HandledMessageIsNeverDeadAgain", operated, deadForgotten},
		{"A18_FailuresArePurgedByAge", operated, failuresPurged},
		{"A6_SecondWaitsAndSkips", !h.Features.SingleConnection, secondSkips},
		{"A6_SecondWaitsAndRunsAfterARollback", !h.Features.SingleConnection, secondRuns},
		{"A6_TwoThatWaitWhenTheFirstFails", !h.Features.SingleConnection, twoWait},
		{"A6_BusinessKeyRaces", !h.Features.SingleConnection, businessKeyRaces},
		{"A6_ManyAtOnce", true, manyAtOnce},
		{"A6_OthersDoNotWait", !h.Features.SingleConnection && !h.Features.SingleWriter, othersDoNotWait},
		{"A6_LockTimeoutOfTheHandlerIsUntouched", h.Features.LockTimeout, lockTimeoutUntouched},
		{"A7_UniqueViolationIsTheHandlers", h.Features.SQL, uniqueViolation},
		{"A7_RowBehindTheSnapshot", h.Features.SQL && !h.Features.SingleConnection && !h.Features.SingleWriter, behindSnapshot},
		{"A9_HandlerEndsTheTransactionItself", h.Features.SQL, endsItself},
		{"A9_SharedTransactionIsCommittedByNobodyElse", shared, sharedTransaction},
		{"A11_IdsThatNoDatabaseKeeps", true, refusedIds},
		{"A16_JoinedRowIsTheOwners", h.Features.SQL, joined},
		{"A18_PurgesByAgeInChunks", true, purge},
		{"A18_PurgeSparesWhatIsUnderWay", !h.Features.SingleConnection && !h.Features.SingleWriter, purgeUnderWay},
		{"F9_ForgottenMessagesAreHandledAgain", forgets && operated, forgotten},
		{"D6_TextFromOutsideIsOnlyText", true, hostileText},
		{"A14_CheckAcceptsMigratedTables", true, check},
	}

	for _, test := range tests {
		if !test.when {
			continue // not t.Skip: the subtest does not apply to this store
		}
		t.Run(test.name, func(t *testing.T) { test.run(t, newInboxBench(t, h.New, h.Features)) })
	}

	if h.Impatient == nil {
		return
	}

	t.Run("A6_InFlightAfterTheBound", func(t *testing.T) { inFlight(t, newInboxBench(t, h.Impatient, h.Features)) })
	t.Run("A6_InFlightAfterTheBoundForADeadRow", func(t *testing.T) { inFlightDead(t, newInboxBench(t, h.Impatient, h.Features)) })

	if operated && !h.Features.SingleWriter {
		t.Run("B7_ReplayPassesOverWhatIsBeingHandled", func(t *testing.T) { replayPassesOver(t, newInboxBench(t, h.Impatient, h.Features)) })
	}

	t.Run("A6_JoinedTransactionSurvivesTheBound", func(t *testing.T) { inFlightJoined(t, newInboxBench(t, h.Impatient, h.Features)) })
}

type inboxBench struct {
	*bench
	store InboxStore
}

func newInboxBench(t *testing.T, open func(testing.TB) (*uow.UnitOfWork, InboxStore), f Features) *inboxBench {
	work, store := open(t)
	b := &inboxBench{newBench(t, work, f), store}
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
		outcome, err := b.look(decode(name))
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

var errLook = errors.New("only looking")

// look returns the outcome of TryBegin for the message, and rolls the transaction back.
func (b *inboxBench) look(key inbox.Key) (outcome inbox.Outcome, err error) {
	err = b.work.Do(context.Background(), func(ctx context.Context) error {
		var err error
		if outcome, err = b.store.TryBegin(ctx, key); err != nil {
			return err
		}
		return errLook
	}, uow.Retry(retries))
	if errors.Is(err, errLook) {
		err = nil
	}

	return outcome, err
}

// requireFresh checks that a delivery of the message would run the handler.
func (b *inboxBench) requireFresh(t *testing.T, key inbox.Key) {
	t.Helper()
	outcome, err := b.look(key)
	require.NoError(t, err)
	require.Equal(t, inbox.Fresh, outcome, "%+q", key)
}

// deliver simulates the middleware for one delivery. In one transaction, it writes the inbox row,
// records an effect, and calls fn if it is not nil.
func (b *inboxBench) deliver(ctx context.Context, key inbox.Key, fn func(ctx context.Context) error) (outcome inbox.Outcome, err error) {
	err = b.work.Do(ctx, func(ctx context.Context) error {
		var err error
		if outcome, err = b.store.TryBegin(ctx, key); err != nil {
			return err
		}

		switch outcome {
		case inbox.InFlight:
			return inbox.ErrInFlight
		case inbox.Duplicate:
			return nil
		}

		if err := b.effect(ctx, encode(key)); err != nil {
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

// id returns a key with the given message ID, a fixed consumer and no idempotency key.
func id(messageID string) inbox.Key { return inbox.Key{Consumer: "consumer", MessageID: messageID} }

// snapshots reports whether each transaction reads from a single snapshot, as at Repeatable Read
// and above.
func (b *inboxBench) snapshots() bool { return b.work.Isolation() >= sql.LevelRepeatableRead }
