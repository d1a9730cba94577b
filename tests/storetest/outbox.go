package storetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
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
// [OutboxStore] must implement it.
type TxAppender interface {
	AppendTx(ctx context.Context, tx any, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
}

// OutboxHarness creates the stores that [Outbox] tests.
type OutboxHarness struct {
	// New returns two stores that share a new, empty database. The second simulates another
	// process.
	New func(t testing.TB) (store, second OutboxStore)
	// Impatient is like New, but the second store's lock wait timeout is [ShortWait]. If Impatient
	// is nil, the timeout is not tested.
	Impatient func(t testing.TB) (store, second OutboxStore)
	Features  Features
}

// Outbox runs the conformance suite for an outbox store. It checks appending, claiming, leases,
// ordering keys, dead messages and retention. It also runs the forwarder on the store.
func Outbox(t *testing.T, h OutboxHarness) {
	singleWriter := h.Features.SingleWriter

	tests := []struct {
		name string
		run  func(*testing.T, *outboxBench)
		omit bool // the subtest does not apply to this store
	}{
		{name: "C1_AppendNeedsAUnitOfWork", run: appendNeedsAUnitOfWork},
		{name: "C1_RollbackLeavesNothing", run: rollbackLeavesNothing},
		{name: "C1_SavepointTakesItsRowsBack", run: savepointTakesItsRowsBack},
		{name: "C1_ResultsComeInTheOrderGiven", run: resultsComeInTheOrderGiven},
		{name: "C1_StoredEnvelopeIsReturned", run: storedEnvelopeIsReturned},
		{name: "C1_PublisherStagesIntoTheMessagesOwnUnitOfWork", run: publisherStagesIntoTheMessagesOwnUnitOfWork},
		{name: "C1_PublisherRefusesAnotherPayloadUnderTheSameID", run: publisherRefusesAnotherPayloadUnderTheSameID},
		{
			name: "C1_PublisherWritesNothingWhenOneMessageHasNoUnitOfWork",
			run:  publisherWritesNothingWhenOneMessageHasNoUnitOfWork,
		},
		{name: "B1_DuplicateOfAnOpenTransactionWaits", run: duplicateOfAnOpenTransactionWaits, omit: singleWriter},
		{
			name: "B1_LockTimeoutOfTheTransactionIsUntouched",
			run:  lockTimeoutOfTheTransactionIsUntouched,
			omit: !h.Features.LockTimeout,
		},
		{name: "B2_CallersTransactionIsJoined", run: callersTransactionIsJoined},
		{
			name: "B2_OwnTransactionWhateverTheContextCarries",
			run:  ownTransactionWhateverTheContextCarries,
			omit: singleWriter,
		},
		{name: "B3_AnyNumberInOneCall", run: anyNumberInOneCall},
		{name: "B3_OppositeOrderCannotDeadlock", run: oppositeOrderCannotDeadlock},
		{name: "C2_EveryFaultIsNamedAndTheTransactionStaysUsable", run: everyFaultIsNamedAndTheTransactionStaysUsable},
		{name: "C2_PayloadIsAnyBytesAndIsCopied", run: payloadIsAnyBytesAndIsCopied},
		{name: "C3_ClaimTakesTheOldestDueFirst", run: claimTakesTheOldestDueFirst},
		{name: "C3_D7_DelayedRowComesWhenItIsDue", run: delayedRowComesWhenItIsDue},
		{name: "C3_D7_ExpiredLeaseIsTakenOverWithAFreshReceipt", run: expiredLeaseIsTakenOverWithAFreshReceipt},
		{name: "C3_ManyClaimersNeverShareARow", run: manyClaimersNeverShareARow},
		{name: "C3_ClaimRequestIsChecked", run: claimRequestIsChecked},
		{name: "C4_CompleteTakesOnlyTheCurrentReceipt", run: completeTakesOnlyTheCurrentReceipt},
		{name: "C4_ReleaseGivesBackAtOnceOrLater", run: releaseGivesBackAtOnceOrLater},
		{name: "C4_RenewKeepsOthersAway", run: renewKeepsOthersAway},
		{name: "C4_WriteBackOutlivesTheCallersContext", run: writeBackOutlivesTheCallersContext},
		{name: "C3_RowThatIsCommittedLateIsPublished", run: rowThatIsCommittedLateIsPublished, omit: singleWriter},
		{name: "C3_NothingIsOpenWhilePublishing", run: nothingIsOpenWhilePublishing},
		{name: "C4_RunOnceRenewsBetweenMessages", run: runOnceRenewsBetweenMessages},
		{name: "C4_RowWhoseLeaseRanOutIsNotPublished", run: rowWhoseLeaseRanOutIsNotPublished},
		{name: "C4_LeaseIsRenewedWhilePublishingAndNoLonger", run: leaseIsRenewedWhilePublishingAndNoLonger},
		{name: "C5_RejectionsMakeARowDeadAndClaimsDoNot", run: rejectionsMakeARowDeadAndClaimsDoNot},
		{name: "C5_RowThatCannotBeDecodedComesWithItsFault", run: rowThatCannotBeDecodedComesWithItsFault},
		{name: "C5_UndecodableRowDiesAlone", run: undecodableRowDiesAlone},
		{name: "C5_RequeuedRowIsPublished", run: requeuedRowIsPublished},
		{name: "C5_RequeueAndDiscardTouchDeadRowsOnly", run: requeueAndDiscardTouchDeadRowsOnly},
		{name: "C5_ListByEveryField", run: listByEveryField},
		{name: "C6_OutageSpendsNothing", run: outageSpendsNothing},
		{name: "C6_OutageBesideASuccessSpendsNothing", run: outageBesideASuccessSpendsNothing},
		{name: "C6_OutageEndsByItself", run: outageEndsByItself},
		{name: "C6_RejectionSpendsOneAndParksItsKey", run: rejectionSpendsOneAndParksItsKey},
		{
			name: "C6_UnclassifiedFailureIsARejectionOnlyBesideASuccess",
			run:  unclassifiedFailureIsARejectionOnlyBesideASuccess,
		},
		{name: "C7_OnlyTheOldestUnfinishedRowOpensItsKey", run: onlyTheOldestUnfinishedRowOpensItsKey},
		{name: "C7_AGapEndsALane", run: aGapEndsALane},
		{name: "C7_DeadRowLetsItsKeyGoOn", run: deadRowLetsItsKeyGoOn},
		{name: "C7_RequeuedRowsGoLast", run: requeuedRowsGoLast},
		{name: "C7_BatchHoldsManyKeysInTurn", run: batchHoldsManyKeysInTurn},
		{name: "C7_KeysTakeTurnsOneByOne", run: keysTakeTurnsOneByOne},
		{name: "C7_KeysStayInOrderUnderFailures", run: keysStayInOrderUnderFailures},
		{name: "C9_CommitWakes", run: commitWakes},
		{name: "C9_CommitWakesTheForwarderAtOnce", run: commitWakesTheForwarderAtOnce},
		{name: "C9_OtherProcessesPoll", run: otherProcessesPoll},
		{name: "C10_RunOncePublishesOneBatchInOrder", run: runOncePublishesOneBatchInOrder},
		{name: "C10_CancellationStopsBeforeTheNextMessage", run: cancellationStopsBeforeTheNextMessage},
		{name: "C10_PanicGoesOnAfterTheOthersAreWrittenBack", run: panicGoesOnAfterTheOthersAreWrittenBack},
		{name: "C10_HeldRejectionKeepsTheLease", run: heldRejectionKeepsTheLease},
		{name: "C10_RunPublishesUntilItsContextEnds", run: runPublishesUntilItsContextEnds},
		{name: "C10_StopDrainsAndGivesBack", run: stopDrainsAndGivesBack},
		{name: "C10_PublisherThatDoesNotReturnCannotHoldRun", run: publisherThatDoesNotReturnCannotHoldRun},
		{
			name: "C10_PublisherThatHeedsItsContextIsInterruptedWithoutBlame",
			run:  publisherThatHeedsItsContextIsInterruptedWithoutBlame,
		},
		{name: "C10_PanicGoesOnInTheCallersGoroutine", run: panicGoesOnInTheCallersGoroutine},
		{name: "C11_PurgeTakesOnlyFinishedRowsPastTheirRetention", run: purgeTakesOnlyFinishedRowsPastTheirRetention},
		{name: "C11_RetentionZeroDeletesAtCompletion", run: retentionZeroDeletesAtCompletion},
		{name: "C13_ClaimSelectsTopics", run: claimSelectsTopics},
		{name: "C13_ExcludedRowBlocksItsKey", run: excludedRowBlocksItsKey},
		{name: "C13_ClaimPassesExcludedRows", run: claimPassesExcludedRows},
		{name: "C13_ForwardersShareKeysInOrder", run: forwardersShareKeysInOrder},
		{name: "A14_CheckNamesTheRemedy", run: checkNamesTheRemedy, omit: h.Features.Restricted},
		{name: "A19_DatabaseOutageIsSurvived", run: databaseOutageIsSurvived},
		{name: "D5_RunMayBeStoppedBeforeItStartsAndStartedAgain", run: runMayBeStoppedBeforeItStartsAndStartedAgain},
		{name: "D6_MessageArrivesAsItWasSent", run: messageArrivesAsItWasSent},
	}

	for _, test := range tests {
		if !test.omit {
			t.Run(test.name, func(t *testing.T) { test.run(t, newOutboxBench(t, h.New, h.Features)) })
		}
	}

	t.Run("C1_KnownIDs", func(t *testing.T) { knownIDsOfAppend(t, h) })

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
	return &outboxBench{bench: &bench{Features: f, work: work}, OutboxStore: store, second: second}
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

// claimUpTo leases up to limit rows for a minute.
func (b *outboxBench) claimUpTo(t testing.TB, limit int) []outboxstore.Claimed {
	t.Helper()
	claimed, err := b.Claim(context.Background(), claimRequest(limit))
	require.NoError(t, err)
	return claimed
}

// stats returns the number of rows in each state, without the age of the oldest row.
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

// makeDead makes the pending messages with the given IDs dead.
func (b *outboxBench) makeDead(t testing.TB, ids ...string) {
	t.Helper()

	remaining := slices.Clone(ids)
	for len(remaining) > 0 {
		claimed := b.claimUpTo(t, 100)
		require.NotEmpty(t, claimed)

		var rejections []storage.Rejection
		var releases []outboxstore.Release
		for _, c := range claimed {
			id := c.Envelope.Message.UUID
			i := slices.Index(remaining, id)
			if i < 0 {
				releases = append(releases, outboxstore.Release{Lease: c.Lease})
				continue
			}

			remaining = slices.Delete(remaining, i, i+1)
			rejections = append(rejections, storage.Rejection{Lease: c.Lease, Error: "no to " + id, Allowed: 1})
		}

		_, err := queuetest.Of(b).Reject(context.Background(), rejections)
		require.NoError(t, err)
		_, err = b.Release(context.Background(), releases)
		require.NoError(t, err)
	}
}

func claimRequest(limit int) outboxstore.ClaimRequest {
	return outboxstore.ClaimRequest{Owner: "test", Limit: limit, Lease: time.Minute}
}

// envelope returns a message for the topic "orders", without an ordering key.
func envelope(id string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte("payload of "+id))}
}

// keyed is like envelope, but the message has an ordering key.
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
