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
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StoredStore is the durable inbox that [Stored] tests. It accepts messages and stores them until
// they are handled. The methods are documented on [inboxstore.Store].
//
// The value must also implement [DeadLetters] and [middleware.Postponer]. If Features.SQL is true,
// it must also implement [TxAcceptor], [middleware.LeaseStore], and these retry queue methods of
// inboxstore.Store: ListWaiting, ReadWaiting, RetryNow, RetryAllNow, GiveUp and GiveUpAll.
type StoredStore interface {
	InboxStore
	Burier
	Purger
	inboxstore.Acceptor
	TryBeginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error)
	Stored(ctx context.Context, consumer string) (inboxstore.Stored, error)
}

// TxAcceptor is a durable inbox that can accept messages in a transaction that the caller owns. A
// [StoredStore] must implement it if Features.SQL is true.
type TxAcceptor interface {
	AcceptTx(ctx context.Context, tx any, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error)
}

// StoredHarness creates the stores that [Stored] tests.
type StoredHarness struct {
	// New returns two stores that share a new, empty database. The second simulates another
	// process. For an in-memory store, both results may be the same value.
	New func(t testing.TB) (store, second StoredStore)
	// Impatient is like New, but the second store's lock wait timeout is [ShortWait]. If Impatient
	// is nil, the timeout is not tested.
	Impatient func(t testing.TB) (store, second StoredStore)
	Features  Features
}

// Stored runs the conformance suite for a durable inbox. It checks accepting messages, delivering
// them under a lease, ordering keys, delayed retries and dead messages.
func Stored(t *testing.T, h StoredHarness) {
	tests := []struct {
		name string
		when bool
		run  func(*testing.T, *storedBench)
	}{
		{"A4_DeliveryOfAnAcceptedMessageIsSkipped", true, deliveryOfAnAcceptedMessageIsSkipped},
		{"A4_DeadMessageMayComeAgain", true, deadMessageMayComeAgain},
		{"A9_AcceptedMessageIsNoCommittedOne", true, acceptedMessageIsNoCommittedOne},
		{"A15_StaleLeasedHandlerSendsNothing", h.Features.SQL, staleLeasedHandlerSendsNothing},
		{"A18_AcceptedMessagesAreNeverPurged", true, acceptedMessagesAreNeverPurged},
		{"A18_ForgottenMessageIsAcceptedAnew", true, forgottenMessageIsAcceptedAnew},
		{"B1_AcceptNeedsAUnitOfWork", true, acceptNeedsAUnitOfWork},
		{"B1_AcceptedResultsComeInTheOrderGiven", true, acceptedResultsComeInTheOrderGiven},
		{"B1_AcceptedEnvelopeIsReturned", true, acceptedEnvelopeIsReturned},
		{"B1_HandledMessageIsAlreadyAccepted", true, handledMessageIsAlreadyAccepted},
		{"B1_DuplicateOfAnOpenAcceptWaits", !h.Features.SingleWriter, duplicateOfAnOpenAcceptWaits},
		{"B1_DuplicateOfAMessageThatIsBeingHandledDoesNotWait", !h.Features.SingleWriter, duplicateOfAMessageThatIsBeingHandledDoesNotWait},
		{"B2_RollbackLeavesNothingAccepted", true, rollbackLeavesNothingAccepted},
		{"B2_CallersTransactionAccepts", h.Features.SQL, callersTransactionAccepts},
		{"B2_OwnTransactionWhateverTheContextCarries", !h.Features.SingleWriter, ownAcceptWhateverTheContextCarries},
		{"B3_AnyNumberOfSeveralConsumers", true, anyNumberOfSeveralConsumers},
		{"B3_OppositeOrderCannotDeadlock", true, oppositeAcceptsCannotDeadlock},
		{"C2_EveryFaultIsNamedBeforeAnythingIsWritten", true, everyFaultIsNamedBeforeAnythingIsWritten},
		{"B4_AcceptedMessageIsHandledOnce", true, acceptedMessageIsHandledOnce},
		{"B4_TwoStoresOnOneUnitOfWork", true, twoStoresOnOneUnitOfWork},
		{"B4_FenceHidesTheRow", true, fenceHidesTheRow},
		{"B4_FenceInABatch", true, fenceInABatch},
		{"B4_OldAndNewLeaseInABatch", true, oldAndNewLeaseInABatch},
		{"B4_StaleHolderCannotCommit", true, staleHolderCannotCommit},
		{"B4_FailedHandlerLeavesTheMessage", true, failedHandlerLeavesTheMessage},
		{"B4_AckWithoutAnInboxCompletes", true, ackWithoutAnInboxCompletes},
		{"B4_NackComesAgainAndNeverDies", true, nackComesAgainAndNeverDies},
		{"B4_RowsThatWaitAreRenewed", true, rowsThatWaitAreRenewed},
		{"B4_OrderingKeysComeInOrder", true, orderingKeysComeInOrder},
		{"B4_ClaimStopsAtAGapInAKey", h.Features.SQL, claimStopsAtAGapInAKey},
		{"B4_RunningRetryBlocksItsKey", h.Features.SQL, runningRetryBlocksItsKey},
		{"B4_OldestDueFirst", true, oldestDueFirst},
		{"B4_ManySubscribersHandleEachMessageOnce", true, manySubscribersHandleEachMessageOnce},
		{"B4_CommitWakesTheSubscriber", true, commitWakesTheSubscriber},
		{"B4_CloseWaitsForHandlersAndGivesBack", true, closeWaitsForHandlersAndGivesBack},
		{"B4_ConsumersHaveQueuesOfTheirOwn", true, consumersHaveQueuesOfTheirOwn},
		{"B5_DelayedMessageComesWhenItIsDue", true, delayedMessageComesWhenItIsDue},
		{"B6_BuriedMessageIsDeadAndItsIDFree", true, buriedMessageIsDeadAndItsIDFree},
		{"B6_AckOfAFailedMessageIsNoSuccess", true, ackOfAFailedMessageIsNoSuccess},
		{"B6_DeadMessageIsKeptAsItCameLast", true, deadMessageIsKeptAsItCameLast},
		{"B6_FailedMessageComesAgainAsItWasDelivered", true, failedMessageComesAgainAsItWasDelivered},
		{"B6_DeliveryBesideAWaitingCopyIsHandled", true, deliveryBesideAWaitingCopyIsHandled},
		{"B6_FailedAcceptedMessageStaysAccepted", true, failedAcceptedMessageStaysAccepted},
		{"B6_LaterMessagesOfItsKeyWaitBehindAFailedOne", true, laterMessagesOfItsKeyWaitBehindAFailedOne},
		{"B6_DeliveriesArePutBehindAFailedOneOfTheirKey", true, deliveriesArePutBehindAFailedOneOfTheirKey},
		{"B6_ConcurrentDeliveriesFindTheirStoredMessages", true, concurrentDeliveriesFindTheirStoredMessages},
		{"B6_RecordKeyStaysUnderOneOrderingKey", true, recordKeyStaysUnderOneOrderingKey},
		{"B6_HandledMessageLetsItsKeyGoOn", true, handledMessageLetsItsKeyGoOn},
		{"B6_CountedAndNotKept", true, countedAndNotKept},
		{"B6_InterruptedTryCountsForNothing", h.Features.SQL, interruptedTryCountsForNothing},
		{"B6_FailedMessageKeepsWhatItsRowSays", h.Features.SQL, failedMessageKeepsWhatItsRowSays},
		{"B6_UndecodableMessageIsDead", h.Features.SQL, undecodableMessageIsDead},
		{"B6_PurgeTakesCopiesOfHandledMessages", true, purgeTakesCopiesOfHandledMessages},
		{"B7_MessagesBehindAFailedOneAreGivenUp", h.Features.SQL, messagesBehindAFailedOneAreGivenUp},
		{"B7_OperatorDecidesAboutWaitingMessages", h.Features.SQL, operatorDecidesAboutWaitingMessages},
		{"B7_OrderedMessageIsGivenUp", h.Features.SQL, orderedMessageIsGivenUp},
		{"B7_MessageWhoseKeyIsBeingHandledIsNotGivenUp", h.Features.SQL, messageWhoseKeyIsBeingHandledIsNotGivenUp},
	}

	for _, test := range tests {
		if test.when {
			t.Run(test.name, func(t *testing.T) { test.run(t, newStoredBench(t, h.New, h.Features)) })
		}
	}

	if h.Impatient != nil {
		t.Run("B1_WaitForAnOpenAcceptIsBounded", func(t *testing.T) {
			waitForAnOpenAcceptIsBounded(t, newStoredBench(t, h.Impatient, h.Features))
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
	return &storedBench{newBench(t, store.UnitOfWork(), f), store, second}
}

const consumer = "billing"

// parcel returns an envelope with the given message ID for the test consumer.
func parcel(id string) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: consumer, Envelope: envelope(id)}
}

// take accepts the envelopes in a new transaction and commits it.
func (b *storedBench) take(t testing.TB, envelopes ...inboxstore.Envelope) []inboxstore.Result {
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

// quick returns a subscriber configuration with short poll and retry intervals.
func quick() inboxstore.SubscriberConfig {
	return inboxstore.SubscriberConfig{
		Workers: 1, Poll: 5 * time.Millisecond, Lease: time.Minute, MinRetry: time.Millisecond, MaxRetry: 2 * time.Millisecond,
		CloseTimeout: time.Second,
	}
}

// subscribe subscribes to the consumer's durable inbox. The subscription ends when closeIt is
// called or the test finishes.
func subscribe(t testing.TB, store StoredStore, cfg inboxstore.SubscriberConfig) (messages <-chan *message.Message, closeIt func()) {
	t.Helper()
	s, err := inboxstore.NewSubscriber(store, cfg)
	require.NoError(t, err)
	messages, err = s.Subscribe(context.Background(), consumer)
	require.NoError(t, err)
	closeIt = func() { require.NoError(t, s.Close()) }
	t.Cleanup(closeIt)
	return messages, closeIt
}

// awaitDelivery returns the next message of a subscription.
func awaitDelivery(t testing.TB, messages <-chan *message.Message) *message.Message {
	t.Helper()
	return testutil.Receive(t, "a delivery from the durable inbox", messages, patiently)
}

// receiveExpiring returns a delivery whose lease expires within twice the returned duration, because
// renewals end at HandleTimeout. The claim and the start must also fit into that duration, so it grows
// on a slow machine.
func receiveExpiring(t *testing.T, store StoredStore, lease time.Duration) (msg *message.Message, used time.Duration, closeIt func()) {
	t.Helper()

	for ; ; lease *= 2 {
		require.Less(t, lease, patience, "the message is not delivered")
		cfg := quick()
		cfg.Lease = lease
		cfg.HandleTimeout = lease

		messages, closeIt := subscribe(t, store, cfg)
		select {
		case msg := <-messages:
			return msg, lease, closeIt
		case <-time.After(5 * lease):
			closeIt()
		}
	}
}

// minLease is the shortest valid [inboxstore.SubscriberConfig.Lease].
const minLease = 100 * time.Millisecond

// keyOf returns the inbox key of a message that the durable inbox delivered.
func keyOf(t testing.TB, msg *message.Message) inbox.Key {
	t.Helper()
	key, ok := inbox.KeyFrom(msg.Context(), consumer, msg.UUID)
	require.True(t, ok, "the delivery says nothing of its claim")
	return key
}

// handle simulates the middleware for one delivery. In one transaction, it writes the inbox row,
// calls the function also if it is not nil, and records an effect.
func (b *storedBench) handle(store StoredStore, key inbox.Key, also func(ctx context.Context) error) (outcome inbox.Outcome, err error) {
	err = store.UnitOfWork().Do(context.Background(), func(ctx context.Context) (err error) {
		if outcome, err = store.TryBegin(ctx, key); err != nil || outcome != inbox.Fresh {
			return err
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

// effectOn is like effect, but uses the given unit of work.
func (b *storedBench) effectOn(ctx context.Context, work *uow.UnitOfWork, name string) error {
	other := &bench{Features: b.Features, work: work}
	if b.SQL {
		return other.effect(ctx, name)
	}
	return b.effect(ctx, name)
}

func plainKey(id string) inbox.Key { return inbox.Key{Consumer: consumer, MessageID: id} }

func parcels(n int) []inboxstore.Envelope {
	all := make([]inboxstore.Envelope, n)
	for i := range all {
		all[i] = parcel(fmt.Sprintf("m-%03d", i))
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
