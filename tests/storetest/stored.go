package storetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StoredStore is the durable inbox that [Stored] tests. It accepts messages and stores them until
// they are handled. The methods are documented on [inboxstore.Store].
//
// The value must also implement [DeadLetters], [TxAcceptor], and these retry queue methods of
// inboxstore.Store: ListWaiting, ReadWaiting, RetryNow, RetryAllNow, GiveUp and GiveUpAll.
type StoredStore interface {
	InboxStore
	Purger
	inboxstore.Acceptor
	Stored(ctx context.Context, consumer string) (inboxstore.Stored, error)
}

// TxAcceptor is a durable inbox that can accept messages in a transaction that the caller owns. A
// [StoredStore] must implement it.
type TxAcceptor interface {
	AcceptTx(ctx context.Context, tx any, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error)
}

// StoredHarness creates the stores that [Stored] tests.
type StoredHarness struct {
	// New returns two stores that share a new, empty database. The second simulates another
	// process.
	New func(t testing.TB) (store, second StoredStore)
	// Impatient is like New, but the second store's lock wait timeout is [ShortWait]. If Impatient
	// is nil, the timeout is not tested.
	Impatient func(t testing.TB) (store, second StoredStore)
	Features  Features
}

// Stored runs the conformance suite for a durable inbox. It checks accepting messages, delivering
// them under a lease, ordering keys, delayed retries and dead messages.
func Stored(t *testing.T, h StoredHarness) {
	singleWriter := h.Features.SingleWriter

	tests := []struct {
		name string
		run  func(*testing.T, *storedBench)
		omit bool // the subtest does not apply to this store
	}{
		{name: "A4_DeliveryOfAnAcceptedMessageIsSkipped", run: deliveryOfAnAcceptedMessageIsSkipped},
		{name: "A4_DeadMessageMayComeAgain", run: deadMessageMayComeAgain},
		{name: "A9_AcceptedMessageIsNoCommittedOne", run: acceptedMessageIsNoCommittedOne},
		{name: "A15_StaleLeasedHandlerSendsNothing", run: staleLeasedHandlerSendsNothing},
		{name: "A18_AcceptedMessagesAreNeverPurged", run: acceptedMessagesAreNeverPurged},
		{name: "A18_ForgottenMessageIsAcceptedAnew", run: forgottenMessageIsAcceptedAnew},
		{name: "B1_AcceptNeedsAUnitOfWork", run: acceptNeedsAUnitOfWork},
		{name: "B1_AcceptedResultsComeInTheOrderGiven", run: acceptedResultsComeInTheOrderGiven},
		{name: "B1_AcceptedEnvelopeIsReturned", run: acceptedEnvelopeIsReturned},
		{name: "B1_HandledMessageIsAlreadyAccepted", run: handledMessageIsAlreadyAccepted},
		{name: "B1_DuplicateOfAnOpenAcceptWaits", run: duplicateOfAnOpenAcceptWaits, omit: singleWriter},
		{
			name: "B1_DuplicateOfAMessageThatIsBeingHandledDoesNotWait",
			run:  duplicateOfAMessageThatIsBeingHandledDoesNotWait,
			omit: singleWriter,
		},
		{name: "B2_RollbackLeavesNothingAccepted", run: rollbackLeavesNothingAccepted},
		{name: "B2_CallersTransactionAccepts", run: callersTransactionAccepts},
		{
			name: "B2_OwnTransactionWhateverTheContextCarries",
			run:  ownAcceptWhateverTheContextCarries,
			omit: singleWriter,
		},
		{name: "B3_AnyNumberOfSeveralConsumers", run: anyNumberOfSeveralConsumers},
		{name: "B3_OppositeOrderCannotDeadlock", run: oppositeAcceptsCannotDeadlock},
		{name: "C2_EveryFaultIsNamedBeforeAnythingIsWritten", run: everyFaultIsNamedBeforeAnythingIsWritten},
		{name: "B4_AcceptedMessageIsHandledOnce", run: acceptedMessageIsHandledOnce},
		{name: "B4_TwoStoresOnOneUnitOfWork", run: twoStoresOnOneUnitOfWork},
		{name: "B4_FenceHidesTheRow", run: fenceHidesTheRow},
		{name: "B4_FencedMessageCountsAsRunning", run: fencedMessageCountsAsRunning, omit: singleWriter},
		{name: "B4_FenceInABatch", run: fenceInABatch},
		{name: "B4_OldAndNewLeaseInABatch", run: oldAndNewLeaseInABatch},
		{name: "B4_StaleHolderCannotCommit", run: staleHolderCannotCommit},
		{name: "B4_FailedHandlerLeavesTheMessage", run: failedHandlerLeavesTheMessage},
		{name: "B4_AckWithoutAnInboxCompletes", run: ackWithoutAnInboxCompletes},
		{name: "B4_NackComesAgainAndNeverDies", run: nackComesAgainAndNeverDies},
		{name: "B4_RowsThatWaitAreRenewed", run: rowsThatWaitAreRenewed},
		{name: "B4_OrderingKeysComeInOrder", run: orderingKeysComeInOrder},
		{name: "B4_ClaimStopsAtAGapInAKey", run: claimStopsAtAGapInAKey},
		{name: "B4_RunningRetryBlocksItsKey", run: runningRetryBlocksItsKey},
		{name: "B4_OldestDueFirst", run: oldestDueFirst},
		{name: "B4_ManySubscribersHandleEachMessageOnce", run: manySubscribersHandleEachMessageOnce},
		{name: "B4_CommitWakesTheSubscriber", run: commitWakesTheSubscriber},
		{name: "B4_CloseWaitsForHandlersAndGivesBack", run: closeWaitsForHandlersAndGivesBack},
		{name: "B4_ConsumersHaveQueuesOfTheirOwn", run: consumersHaveQueuesOfTheirOwn},
		{name: "B5_DelayedMessageComesWhenItIsDue", run: delayedMessageComesWhenItIsDue},
		{name: "B6_BuriedMessageIsDeadAndItsIDFree", run: buriedMessageIsDeadAndItsIDFree},
		{name: "B6_AckOfAFailedMessageIsNoSuccess", run: ackOfAFailedMessageIsNoSuccess},
		{name: "B6_DeadMessageIsKeptAsItCameLast", run: deadMessageIsKeptAsItCameLast},
		{name: "B6_FailedMessageComesAgainAsItWasDelivered", run: failedMessageComesAgainAsItWasDelivered},
		{name: "B6_DeliveryBesideAWaitingCopyIsHandled", run: deliveryBesideAWaitingCopyIsHandled},
		{name: "B6_FailedAcceptedMessageStaysAccepted", run: failedAcceptedMessageStaysAccepted},
		{name: "B6_LaterMessagesOfItsKeyWaitBehindAFailedOne", run: laterMessagesOfItsKeyWaitBehindAFailedOne},
		{name: "B6_DeliveriesArePutBehindAFailedOneOfTheirKey", run: deliveriesArePutBehindAFailedOneOfTheirKey},
		{name: "B6_ConcurrentDeliveriesFindTheirStoredMessages", run: concurrentDeliveriesFindTheirStoredMessages},
		{name: "B6_RecordKeyStaysUnderOneOrderingKey", run: recordKeyStaysUnderOneOrderingKey},
		{name: "B6_HandledMessageLetsItsKeyGoOn", run: handledMessageLetsItsKeyGoOn},
		{name: "B6_CountedAndNotKept", run: countedAndNotKept},
		{name: "B6_InterruptedTryCountsForNothing", run: interruptedTryCountsForNothing},
		{name: "B6_FailedMessageKeepsWhatItsRowSays", run: failedMessageKeepsWhatItsRowSays},
		{name: "B6_UndecodableMessageIsDead", run: undecodableMessageIsDead},
		{name: "B6_PurgeTakesCopiesOfHandledMessages", run: purgeTakesCopiesOfHandledMessages},
		{name: "B14_SuccessOutlastsDeathPurgeAndReplay", run: successOutlastsDeathPurgeAndReplay},
		{name: "B14_SuccessOfASeparateRowOutlastsThePurge", run: successOfASeparateRowOutlastsThePurge},
		{name: "B14_SuccessCoversItsIdempotencyKey", run: successCoversItsIdempotencyKey},
		{name: "B14_SuccessMarksADeadDuplicate", run: successMarksADeadDuplicate},
		{name: "B14_SuccessEndsWithItsDiscard", run: successEndsWithItsDiscard},
		{name: "B14_SuccessEndsWithThePurgeOfItsDeadLetter", run: successEndsWithThePurgeOfItsDeadLetter},
		{name: "B14_DiscardKeepsTheHookThatPrecededASuccess", run: discardKeepsTheHookThatPrecededASuccess},
		{name: "B14_SuccessOfAProcessedMessageIsNotStored", run: successOfAProcessedMessageIsNotStored},
		{name: "B14_SuccessOfAnEarlierReleaseOutlastsItsDeath", run: successOfAnEarlierReleaseOutlastsItsDeath},
		{name: "B14_SuccessOfAnEarlierReleaseOutlastsAGiveUp", run: successOfAnEarlierReleaseOutlastsAGiveUp},
		{name: "B14_BuryReleasesTheLeaseOfItsDelivery", run: buryReleasesTheLeaseOfItsDelivery},
		{name: "B7_MessagesBehindAFailedOneAreGivenUp", run: messagesBehindAFailedOneAreGivenUp},
		{name: "B7_OperatorDecidesAboutWaitingMessages", run: operatorDecidesAboutWaitingMessages},
		{name: "B7_IgnoredMessageFreesItsIDAndKey", run: ignoredMessageFreesItsIDAndKey},
		{name: "B7_IgnoredMessageIsAcceptedAgain", run: ignoredMessageIsAcceptedAgain},
		{name: "B7_HistoryShowsWhetherAMessageMustRun", run: historyShowsWhetherAMessageMustRun},
		{name: "B7_HistoryComparesARowWithoutADigest", run: historyComparesARowWithoutADigest},
		{name: "B7_ExpiredLeaseIsGivenUp", run: expiredLeaseIsGivenUp},
		{name: "B7_PageOfExpiredLeasesIsGivenUp", run: pageOfExpiredLeasesIsGivenUp},
		{name: "B7_GivenUpMessagesGetTheirOwnErrors", run: givenUpMessagesGetTheirOwnErrors},
		{name: "B7_GivenUpHolderChangesNothing", run: givenUpHolderChangesNothing},
		{name: "B7_FindReportsADeletedInboxRow", run: findReportsADeletedInboxRow},
		{name: "B7_OrderedMessageIsGivenUp", run: orderedMessageIsGivenUp},
		{name: "B7_MessageWhoseKeyIsBeingHandledIsNotGivenUp", run: messageWhoseKeyIsBeingHandledIsNotGivenUp},
	}

	for _, test := range tests {
		if !test.omit {
			t.Run(test.name, func(t *testing.T) { test.run(t, newStoredBench(t, h.New, h.Features)) })
		}
	}

	t.Run("B1_KnownIDs", func(t *testing.T) { knownIDsOfAccept(t, h) })
	t.Run("B6_SharedID", func(t *testing.T) { failedIdentity(t, h) })
	t.Run("B7_TenantFilter", func(t *testing.T) { tenantFilter(t, h) })

	if h.Impatient != nil {
		t.Run("B1_WaitForAnOpenAcceptIsBounded", func(t *testing.T) {
			waitForAnOpenAcceptIsBounded(t, newStoredBench(t, h.Impatient, h.Features))
		})
	}

	if h.Impatient != nil && !singleWriter {
		t.Run("B7_GiveUpSkipsAnOpenTransaction", func(t *testing.T) {
			giveUpSkipsAnOpenTransaction(t, newStoredBench(t, h.Impatient, h.Features))
		})
		t.Run("B7_ReplaySkipsALockedRow", func(t *testing.T) {
			replaySkipsALockedRow(t, newStoredBench(t, h.Impatient, h.Features))
		})
	}
}

// storedBench is a test fixture with an initially empty durable inbox.
type storedBench struct {
	*bench
	StoredStore
	second StoredStore
}

func newStoredBench(t *testing.T, open func(testing.TB) (store, second StoredStore), f Features) *storedBench {
	store, second := open(t)
	return &storedBench{bench: newBench(t, store.UnitOfWork(), f), StoredStore: store, second: second}
}

const consumer = "billing"

// inboxEnvelope returns an envelope with the given message ID for the test consumer.
func inboxEnvelope(id string) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: consumer, Envelope: envelope(id)}
}

// accept accepts the envelopes in a new transaction and commits it.
func (b *storedBench) accept(t testing.TB, envelopes ...inboxstore.Envelope) []inboxstore.Result {
	t.Helper()
	results, err := b.AcceptOwn(context.Background(), envelopes...)
	require.NoError(t, err)
	return results
}

// requireStored waits until the consumer's message counts in each state equal want.
func (b *storedBench) requireStored(t testing.TB, want inboxstore.Stored) {
	t.Helper()

	testutil.EventuallyEqual(t, "the counts of stored messages", want, func() inboxstore.Stored {
		got, err := b.Stored(context.Background(), consumer)
		require.NoError(t, err)
		return got
	}, patiently)
}

// fastPolling returns a subscriber configuration with short poll and retry intervals.
func fastPolling() inboxstore.SubscriberConfig {
	return inboxstore.SubscriberConfig{
		Workers:      1,
		Poll:         5 * time.Millisecond,
		Lease:        time.Minute,
		MinRetry:     time.Millisecond,
		MaxRetry:     2 * time.Millisecond,
		CloseTimeout: time.Second,
	}
}

// subscribe subscribes to the consumer's durable inbox. The subscription ends when unsubscribe is
// called or the test finishes.
func subscribe(
	t testing.TB,
	store StoredStore,
	cfg inboxstore.SubscriberConfig,
) (messages <-chan *message.Message, unsubscribe func()) {
	t.Helper()

	s, err := inboxstore.NewSubscriber(store, cfg)
	require.NoError(t, err)
	messages, err = s.Subscribe(context.Background(), consumer)
	require.NoError(t, err)

	unsubscribe = func() { require.NoError(t, s.Close()) }
	t.Cleanup(unsubscribe)
	return messages, unsubscribe
}

// awaitDelivery returns the next message of a subscription.
func awaitDelivery(t testing.TB, messages <-chan *message.Message) *message.Message {
	t.Helper()
	return testutil.Receive(t, "a delivery from the durable inbox", messages, patiently)
}

// receiveExpiring returns a delivery whose lease expires within twice the returned duration, because
// renewals end at HandleTimeout. The claim and the start must also fit into that duration, so it grows
// on a slow machine.
func receiveExpiring(
	t *testing.T,
	store StoredStore,
	lease time.Duration,
) (msg *message.Message, used time.Duration, unsubscribe func()) {
	t.Helper()

	for ; ; lease *= 2 {
		require.Less(t, lease, patience, "the message is not delivered")
		cfg := fastPolling()
		cfg.Lease = lease
		cfg.HandleTimeout = lease

		messages, unsubscribe := subscribe(t, store, cfg)
		select {
		case msg := <-messages:
			return msg, lease, unsubscribe
		case <-time.After(5 * lease):
			unsubscribe()
		}
	}
}

// minLease is the shortest valid [inboxstore.SubscriberConfig.Lease].
const minLease = 100 * time.Millisecond

// deliveredKey returns the inbox key of a message that the durable inbox delivered.
func deliveredKey(t testing.TB, msg *message.Message) inbox.Key {
	t.Helper()
	key, ok := delivery.KeyFrom(msg.Context(), consumer, msg.UUID)
	require.True(t, ok, "the delivery carries no claim")
	return key
}

// handle simulates the middleware for one delivery. In one transaction, it writes the inbox row,
// calls the function also if it is not nil, and records an effect.
func (b *storedBench) handle(
	store StoredStore,
	key inbox.Key,
	also func(ctx context.Context) error,
) (outcome inbox.Outcome, err error) {
	err = store.UnitOfWork().Do(context.Background(), func(ctx context.Context) (err error) {
		outcome, err = store.TryBegin(ctx, key)
		if err != nil {
			return err
		}
		if outcome != inbox.Fresh {
			return nil
		}

		if also != nil {
			if err := also(ctx); err != nil {
				return err
			}
		}

		return b.effectOn(ctx, store.UnitOfWork(), key.MessageID)
	}, uow.Retry(retries))
	return outcome, err
}

// requireHandled is like handle, for a delivery that must end with the given outcome and no error.
func (b *storedBench) requireHandled(t *testing.T, want inbox.Outcome, store StoredStore, key inbox.Key) {
	t.Helper()

	outcome, err := b.handle(store, key, nil)
	require.NoError(t, err)
	require.Equal(t, want, outcome, "message %q", key.MessageID)
}

// effectOn is like effect, but uses the given unit of work.
func (b *storedBench) effectOn(ctx context.Context, work *uow.UnitOfWork, name string) error {
	other := &bench{Features: b.Features, work: work}
	return other.effect(ctx, name)
}

// plainKey returns the key of a broker delivery to the test consumer.
func plainKey(id string) inbox.Key { return inbox.Key{Consumer: consumer, MessageID: id} }

// inboxEnvelopes returns n envelopes with the IDs m-000, m-001 and so on.
func inboxEnvelopes(n int) []inboxstore.Envelope {
	all := make([]inboxstore.Envelope, n)
	for i := range all {
		all[i] = inboxEnvelope(fmt.Sprintf("m-%03d", i))
	}
	return all
}

func acceptedIDs(results []inboxstore.Result) (ids []string, outcomes []inboxstore.Outcome) {
	for _, r := range results {
		ids = append(ids, r.Envelope.Message.UUID)
		outcomes = append(outcomes, r.Outcome)
	}
	return ids, outcomes
}
