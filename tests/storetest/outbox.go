package storetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// OutboxStore is the outbox store that [Outbox] tests. It combines the methods that producers,
// forwarders and operators use. The methods are documented on [outboxstore.Store].
type OutboxStore interface {
	outboxstore.Source
	Checker
	Append(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
	AppendOwn(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
	Stage(ctx context.Context, topic string, messages ...*message.Message) error
	Publisher(cfg ...outboxstore.PublisherConfig) message.Publisher
	Stats(ctx context.Context) (outboxstore.Stats, error)
	List(ctx context.Context, filter outboxstore.Filter) ([]outboxstore.Row, error)
	Read(ctx context.Context, seq int64) (outboxstore.Row, error)
	Requeue(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
	RequeueAll(ctx context.Context, filter outboxstore.Filter) (outboxstore.Changed, error)
	Discard(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
	DiscardAll(ctx context.Context, filter outboxstore.Filter) (outboxstore.Changed, error)
	Purge(ctx context.Context, policy outboxstore.PurgePolicy) (int64, error)
	UnitOfWork() *uow.UnitOfWork
}

// TxAppender is an outbox store that can append messages in a transaction that the caller owns. An
// [OutboxStore] must implement it if Features.SQL is true.
type TxAppender interface {
	AppendTx(ctx context.Context, tx any, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
}

// OutboxHarness creates the stores that [Outbox] tests.
type OutboxHarness struct {
	// New returns two stores that share a new, empty database. The second simulates another
	// process. For an in-memory store, both results may be the same value.
	New func(t testing.TB) (store, second OutboxStore)
	// Impatient is like New, but the second store's lock wait timeout is [ShortWait]. If Impatient
	// is nil, the timeout is not tested.
	Impatient func(t testing.TB) (store, second OutboxStore)
	Features  Features
}

// Outbox runs the conformance suite for an outbox store. It checks appending, claiming, leases,
// ordering keys, dead messages and retention. It also runs the forwarder on the store.
func Outbox(t *testing.T, h OutboxHarness) {
	tests := []struct {
		name string
		when bool
		run  func(*testing.T, *outboxBench)
	}{
		{"C1_AppendNeedsAUnitOfWork", true, appendNeedsAUnitOfWork},
		{"C1_RollbackLeavesNothing", true, rollbackLeavesNothing},
		{"C1_SavepointTakesItsRowsBack", true, savepointTakesItsRowsBack},
		{"C1_ResultsComeInTheOrderGiven", true, resultsComeInTheOrderGiven},
		{"C1_StoredEnvelopeIsReturned", true, storedEnvelopeIsReturned},
		{"C1_PublisherStagesIntoTheMessagesOwnUnitOfWork", true, publisherStagesIntoTheMessagesOwnUnitOfWork},
		{"C1_PublisherRefusesAnotherPayloadUnderTheSameID", true, publisherRefusesAnotherPayloadUnderTheSameID},
		{"C1_PublisherWritesNothingWhenOneMessageHasNoUnitOfWork", true, publisherWritesNothingWhenOneMessageHasNoUnitOfWork},
		{"B1_DuplicateOfAnOpenTransactionWaits", !h.Features.SingleWriter, duplicateOfAnOpenTransactionWaits},
		{"B1_LockTimeoutOfTheTransactionIsUntouched", h.Features.LockTimeout, lockTimeoutOfTheTransactionIsUntouched},
		{"B2_CallersTransactionIsJoined", h.Features.SQL, callersTransactionIsJoined},
		{"B2_OwnTransactionWhateverTheContextCarries", !h.Features.SingleWriter, ownTransactionWhateverTheContextCarries},
		{"B3_AnyNumberInOneCall", true, anyNumberInOneCall},
		{"B3_OppositeOrderCannotDeadlock", true, oppositeOrderCannotDeadlock},
		{"C2_EveryFaultIsNamedAndTheTransactionStaysUsable", true, everyFaultIsNamedAndTheTransactionStaysUsable},
		{"C2_PayloadIsAnyBytesAndIsCopied", true, payloadIsAnyBytesAndIsCopied},
		{"C3_ClaimTakesTheOldestDueFirst", true, claimTakesTheOldestDueFirst},
		{"C3_DelayedRowComesWhenItIsDue", true, delayedRowComesWhenItIsDue},
		{"C3_ExpiredLeaseIsTakenOverWithAFreshReceipt", true, expiredLeaseIsTakenOverWithAFreshReceipt},
		{"C3_ManyClaimersNeverShareARow", true, manyClaimersNeverShareARow},
		{"C3_ClaimRequestIsChecked", true, claimRequestIsChecked},
		{"C4_CompleteTakesOnlyTheCurrentReceipt", true, completeTakesOnlyTheCurrentReceipt},
		{"C4_ReleaseGivesBackAtOnceOrLater", true, releaseGivesBackAtOnceOrLater},
		{"C4_RenewKeepsOthersAway", true, renewKeepsOthersAway},
		{"C4_WriteBackOutlivesTheCallersContext", true, writeBackOutlivesTheCallersContext},
		{"C3_RowThatIsCommittedLateIsPublished", !h.Features.SingleWriter, rowThatIsCommittedLateIsPublished},
		{"C3_NothingIsOpenWhilePublishing", h.Features.SQL, nothingIsOpenWhilePublishing},
		{"C4_RunOnceRenewsBetweenMessages", true, runOnceRenewsBetweenMessages},
		{"C4_RowWhoseLeaseRanOutIsNotPublished", true, rowWhoseLeaseRanOutIsNotPublished},
		{"C4_LeaseIsRenewedWhilePublishingAndNoLonger", true, leaseIsRenewedWhilePublishingAndNoLonger},
		{"C5_RejectionsMakeARowDeadAndClaimsDoNot", true, rejectionsMakeARowDeadAndClaimsDoNot},
		{"C5_RowThatCannotBeDecodedComesWithItsFault", h.Features.SQL, rowThatCannotBeDecodedComesWithItsFault},
		{"C5_UndecodableRowDiesAlone", h.Features.SQL, undecodableRowDiesAlone},
		{"C5_RequeuedRowIsPublished", true, requeuedRowIsPublished},
		{"C5_RequeueAndDiscardTouchDeadRowsOnly", true, requeueAndDiscardTouchDeadRowsOnly},
		{"C5_ListByEveryField", true, listByEveryField},
		{"C6_OutageSpendsNothing", true, outageSpendsNothing},
		{"C6_OutageBesideASuccessSpendsNothing", true, outageBesideASuccessSpendsNothing},
		{"C6_OutageEndsByItself", true, outageEndsByItself},
		{"C6_RejectionSpendsOneAndParksItsKey", true, rejectionSpendsOneAndParksItsKey},
		{"C6_UnclassifiedFailureIsARejectionOnlyBesideASuccess", true, unclassifiedFailureIsARejectionOnlyBesideASuccess},
		{"C7_OnlyTheOldestUnfinishedRowOpensItsKey", true, onlyTheOldestUnfinishedRowOpensItsKey},
		{"C7_AGapEndsALane", true, aGapEndsALane},
		{"C7_DeadRowLetsItsKeyGoOn", true, deadRowLetsItsKeyGoOn},
		{"C7_RequeuedRowsGoLast", true, requeuedRowsGoLast},
		{"C7_BatchHoldsManyKeysInTurn", true, batchHoldsManyKeysInTurn},
		{"C7_KeysTakeTurnsOneByOne", true, keysTakeTurnsOneByOne},
		{"C7_KeysStayInOrderUnderFailures", true, keysStayInOrderUnderFailures},
		{"C9_CommitWakes", true, commitWakes},
		{"C9_CommitWakesTheForwarderAtOnce", true, commitWakesTheForwarderAtOnce},
		{"C9_OtherProcessesPoll", h.Features.SQL, otherProcessesPoll},
		{"C10_RunOncePublishesOneBatchInOrder", true, runOncePublishesOneBatchInOrder},
		{"C10_CancellationStopsBeforeTheNextMessage", true, cancellationStopsBeforeTheNextMessage},
		{"C10_PanicGoesOnAfterTheOthersAreWrittenBack", true, panicGoesOnAfterTheOthersAreWrittenBack},
		{"C10_HeldRejectionKeepsTheLease", true, heldRejectionKeepsTheLease},
		{"C10_RunPublishesUntilItsContextEnds", true, runPublishesUntilItsContextEnds},
		{"C10_StopDrainsAndGivesBack", true, stopDrainsAndGivesBack},
		{"C10_PublisherThatDoesNotReturnCannotHoldRun", true, publisherThatDoesNotReturnCannotHoldRun},
		{"C10_PublisherThatHeedsItsContextIsInterruptedWithoutBlame", true, publisherThatHeedsItsContextIsInterruptedWithoutBlame},
		{"C10_PanicGoesOnInTheCallersGoroutine", true, panicGoesOnInTheCallersGoroutine},
		{"C11_PurgeTakesOnlyFinishedRowsPastTheirRetention", true, purgeTakesOnlyFinishedRowsPastTheirRetention},
		{"C11_RetentionZeroDeletesAtCompletion", true, retentionZeroDeletesAtCompletion},
		{"C13_ClaimSelectsTopics", true, claimSelectsTopics},
		{"C13_ExcludedRowBlocksItsKey", true, excludedRowBlocksItsKey},
		{"C13_ClaimPassesExcludedRows", true, claimPassesExcludedRows},
		{"C13_ForwardersShareKeysInOrder", true, forwardersShareKeysInOrder},
		{"A14_CheckNamesTheRemedy", h.Features.SQL && !h.Features.Restricted, checkNamesTheRemedy},
		{"A19_DatabaseOutageIsSurvived", true, databaseOutageIsSurvived},
		{"D5_RunMayBeStoppedBeforeItStartsAndStartedAgain", true, runMayBeStoppedBeforeItStartsAndStartedAgain},
		{"D6_MessageArrivesAsItWasSent", true, messageArrivesAsItWasSent},
	}

	for _, test := range tests {
		if test.when {
			t.Run(test.name, func(t *testing.T) { test.run(t, newOutboxBench(t, h.New, h.Features)) })
		}
	}

	if h.Impatient != nil {
		t.Run("B1_WaitForAnOpenTransactionIsBounded", func(t *testing.T) {
			waitForAnOpenTransactionIsBounded(t, newOutboxBench(t, h.Impatient, h.Features))
		})
	}
}

// outboxBench is a test fixture with an initially empty outbox.
type outboxBench struct {
	*bench
	OutboxStore
	second OutboxStore
}

func newOutboxBench(t *testing.T, open func(testing.TB) (store, second OutboxStore), f Features) *outboxBench {
	store, second := open(t)
	work := store.UnitOfWork()
	require.NoError(t, work.Validate())
	return &outboxBench{&bench{Features: f, work: work}, store, second}
}

// table returns the quoted name of the outbox table, for use in test statements.
func (b *outboxBench) table() string { return b.work.Dialect().Rewrite("outbox_messages") }

// doTable runs a statement, after replacing %s in it with the name of the outbox table.
func (b *outboxBench) doTable(t *testing.T, statement string) {
	t.Helper()
	b.do(t, fmt.Sprintf(statement, b.table()))
}

// countRows returns the number of outbox rows that match the SQL condition.
func (b *outboxBench) countRows(t *testing.T, where string) (n int) {
	t.Helper()

	require.NoError(t, b.work.Do(context.Background(), func(ctx context.Context) error {
		counts, err := query[int](ctx, b.work, "SELECT count(*) FROM "+b.table()+" WHERE "+where)
		for _, count := range counts {
			n += count
		}
		return err
	}))

	return n
}

// add appends the envelopes in a new transaction and commits it.
func (b *outboxBench) add(t testing.TB, envelopes ...outboxstore.Envelope) []outboxstore.Result {
	t.Helper()
	results, err := b.AppendOwn(context.Background(), envelopes...)
	require.NoError(t, err)
	return results
}

func (b *outboxBench) claim(t testing.TB, limit int) []outboxstore.Claimed {
	t.Helper()
	claimed, err := b.Claim(context.Background(), request(limit))
	require.NoError(t, err)
	return claimed
}

// claimAsMemory claims messages while the caller has a transaction open. On a SQL store that could
// block, so it claims nothing and returns nil there.
func (b *outboxBench) claimAsMemory(t testing.TB) []outboxstore.Claimed {
	if b.SQL {
		return nil
	}
	return b.claim(t, 10)
}

func (b *outboxBench) stats(t testing.TB) outboxstore.Stats {
	t.Helper()
	stats, err := b.Stats(context.Background())
	require.NoError(t, err)
	stats.OldestAge = 0
	return stats
}

// awaitStats waits until the number of rows in each state equals want.
func (b *outboxBench) awaitStats(t testing.TB, what string, want outboxstore.Stats) {
	t.Helper()
	testutil.EventuallyEqual(t, what, want, func() outboxstore.Stats { return b.stats(t) }, patiently)
}

// kill makes the pending messages with the given IDs dead.
func (b *outboxBench) kill(t testing.TB, ids ...string) {
	t.Helper()

	for len(ids) > 0 {
		claimed := b.claim(t, 100)
		require.NotEmpty(t, claimed)

		var rejections []outboxstore.Rejection
		var releases []outboxstore.Release
		for _, c := range claimed {
			killed := false
			for i, id := range ids {
				if id == c.Envelope.Message.UUID {
					ids = append(ids[:i:i], ids[i+1:]...)
					killed = true
					rejections = append(rejections, outboxstore.Rejection{Lease: c.Lease, Error: "no to " + id, Allowed: 1})
					break
				}
			}

			if !killed {
				releases = append(releases, outboxstore.Release{Lease: c.Lease})
			}
		}

		_, err := b.Reject(context.Background(), rejections)
		require.NoError(t, err)
		_, err = b.Release(context.Background(), releases)
		require.NoError(t, err)
	}
}

func request(limit int) outboxstore.ClaimRequest {
	return outboxstore.ClaimRequest{Owner: "test", Limit: limit, Lease: time.Minute}
}

func envelope(id string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte("payload of "+id))}
}

func keyed(id, key string) outboxstore.Envelope {
	e := envelope(id)
	e.OrderingKey = key
	return e
}

func ids(claimed []outboxstore.Claimed) []string {
	out := []string{}
	for _, c := range claimed {
		out = append(out, c.Envelope.Message.UUID)
	}
	return out
}

func leases(claimed []outboxstore.Claimed) []outboxstore.Lease {
	var out []outboxstore.Lease
	for _, c := range claimed {
		out = append(out, c.Lease)
	}
	return out
}
