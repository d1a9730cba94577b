package rowclaim_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB4_ClaimTellsTheSubscriberWhatIsLeftToDo(t *testing.T) {
	type step = func(*rowclaim.Claim)
	begin := (*rowclaim.Claim).BeginFence
	commit := func(c *rowclaim.Claim) { c.EndFence(true) }
	rollBack := func(c *rowclaim.Claim) { c.EndFence(false) }
	storeFailure := (*rowclaim.Claim).NoteFailureStored

	type state struct {
		fences                                           int
		renew, rolledBack, nothingToWrite, failureStored bool
	}
	for name, test := range map[string]struct {
		steps []step
		want  state
	}{
		"not started":               {want: state{renew: true}},
		"open transaction":          {steps: []step{begin}, want: state{fences: 1}},
		"committed":                 {steps: []step{begin, commit}, want: state{fences: 1, nothingToWrite: true}},
		"rolled back":               {steps: []step{begin, rollBack}, want: state{fences: 1, renew: true, rolledBack: true}},
		"one of two is still open":  {steps: []step{begin, begin, rollBack}, want: state{fences: 2}},
		"rolled back after commit":  {steps: []step{begin, commit, begin, rollBack}, want: state{fences: 2, nothingToWrite: true}},
		"failure stored":            {steps: []step{storeFailure}, want: state{nothingToWrite: true, failureStored: true}},
		"committed after a failure": {steps: []step{storeFailure, begin, commit}, want: state{fences: 1, nothingToWrite: true, failureStored: true}},
		"outcome stored elsewhere":  {steps: []step{(*rowclaim.Claim).NoteNothingToWrite}, want: state{fences: 1, nothingToWrite: true}},
		"leased handler has failed": {steps: []step{(*rowclaim.Claim).NoteRolledBack}, want: state{fences: 1, renew: true, rolledBack: true}},
	} {
		t.Run(name, func(t *testing.T) {
			claim := new(rowclaim.Claim)

			for _, step := range test.steps {
				step(claim)
			}

			got := state{rolledBack: claim.RolledBack(), nothingToWrite: claim.HasNothingToWrite(), failureStored: claim.IsFailureStored()}
			got.fences, got.renew = claim.RenewalState()
			require.Equal(t, test.want, got)
		})
	}
}

func TestB4_ClaimAppliesOnlyToItsOwnMessage(t *testing.T) {
	key := inbox.Key{Consumer: "billing", MessageID: "a"}
	claim := &rowclaim.Claim{Key: key}
	claimed := key
	claimed.Claim = claim
	delivered := &delivery.Delivery{Context: t.Context(), Stored: &delivery.Stored{Claim: claim}}
	fromBroker := &delivery.Delivery{Context: t.Context()}

	require.Same(t, claim, rowclaim.OfMessage(t.Context(), claimed))
	require.Same(t, claim, rowclaim.OfMessage(delivered, key))
	require.Same(t, claim, rowclaim.OfMessage(delivery.WithKey(fromBroker, key.MessageID, claimed), key))
	require.Same(t, claim, rowclaim.OfDelivery(delivered))

	require.Nil(t, rowclaim.OfMessage(delivered, inbox.Key{Consumer: "billing", MessageID: "b"}))
	require.Nil(t, rowclaim.OfMessage(delivered, inbox.Key{Consumer: "shipping", MessageID: "a"}))
	require.Nil(t, rowclaim.OfMessage(fromBroker, key))
	require.Nil(t, rowclaim.OfMessage(t.Context(), key))
	require.Nil(t, rowclaim.OfDelivery(fromBroker))
	require.Nil(t, rowclaim.OfDelivery(t.Context()))
}

func TestB4_ClaimOfTheKeyPrecedesThatOfTheContext(t *testing.T) {
	key := inbox.Key{Consumer: "billing", MessageID: "a"}
	delivered := &delivery.Delivery{Context: t.Context(), Stored: &delivery.Stored{Claim: &rowclaim.Claim{Key: key}}}
	own := &rowclaim.Claim{Key: key}
	key.Claim = own

	require.Same(t, own, rowclaim.OfMessage(delivered, key))
}

// storeOn is a store that has only a unit of work.
type storeOn struct {
	rowclaim.Store
	work *uow.UnitOfWork
}

func (s storeOn) UnitOfWork() *uow.UnitOfWork { return s.work }

func TestB4_EmbeddedClaimCountsOnlyOnItsUnitOfWork(t *testing.T) {
	work := new(uow.UnitOfWork)
	held := &struct{ rowclaim.Claim }{rowclaim.Claim{Store: storeOn{work: work}}}

	require.Same(t, &held.Claim, rowclaim.Accepted(work, inbox.Key{Claim: held}))
	require.Nil(t, rowclaim.Accepted(new(uow.UnitOfWork), inbox.Key{Claim: held}))
	require.Nil(t, rowclaim.Accepted(work, inbox.Key{}))
}

func TestClaimNoticesTheAck(t *testing.T) {
	acked := make(chan struct{})
	claim := &rowclaim.Claim{Acked: acked}
	require.False(t, claim.IsAcked())

	close(acked)

	require.True(t, claim.IsAcked())
}

func TestClaimPrintsWithoutItsLeaseToken(t *testing.T) {
	claim := &rowclaim.Claim{Lease: storage.Lease{Seq: 7, Receipt: "secret"}}

	require.Equal(t, "stored message 7", claim.String())
}
