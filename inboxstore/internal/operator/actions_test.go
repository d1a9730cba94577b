package operator_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

type rowAction func(*inboxstore.Store, context.Context, ...int64) (inboxstore.Changed, error)

type filterAction func(*inboxstore.Store, context.Context, inboxstore.DeadFilter) (inboxstore.Changed, error)

// actions lists the operator's actions. Each changes the messages that store has stored, so that they have stateName.
var actions = map[string]struct {
	store     func(*testing.T, *inboxfixture.Inbox, inboxfixture.Message, string)
	byRow     rowAction
	byFilter  filterAction
	stateName string
}{
	"replay":  {store: buryWithError, byRow: (*inboxstore.Store).ReplayDead, byFilter: (*inboxstore.Store).ReplayAllDead, stateName: "pending"},
	"discard": {store: buryWithError, byRow: (*inboxstore.Store).DiscardDead, byFilter: (*inboxstore.Store).DiscardAllDead},
	"retry":   {store: postponeWithError, byRow: (*inboxstore.Store).RetryNow, byFilter: (*inboxstore.Store).RetryAllNow, stateName: "due"},
	"give up": {store: postponeWithError, byRow: (*inboxstore.Store).GiveUp, byFilter: (*inboxstore.Store).GiveUpAll, stateName: "dead"},
}

// stateNameOf returns the name of a message's state, "due" for a retry that is due, or "" for an unknown message.
func stateNameOf(in *inboxfixture.Inbox, id string) string {
	found := in.Find(id)
	if len(found) == 0 {
		return ""
	}
	if f := found[0]; f.State == inbox.StateWaiting && !f.At.After(f.Now) {
		return "due"
	}
	return found[0].StateName()
}

func TestB7_ActionChangesAndCountsOnlyTheSelectedMessages(t *testing.T) {
	for name, action := range actions {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			in.Accept(inboxfixture.Message{ID: "in another state"})
			for _, id := range []string{"by row", "by filter", "not selected"} {
				action.store(t, in, inboxfixture.Message{ID: id}, id)
			}
			before := stateNameOf(in, "not selected")

			seq := seqOf(in, "by row")
			changed, err := action.byRow(in.Store, t.Context(), seq, seqOf(in, "in another state"), seq)
			require.NoError(t, err)
			require.Equal(t, inboxstore.Changed{Asked: 2, Changed: 1}, changed)

			changed, err = action.byFilter(in.Store, t.Context(), inboxstore.DeadFilter{Error: "by filter"})
			require.NoError(t, err)
			require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)

			require.Equal(t, action.stateName, stateNameOf(in, "by row"))
			require.Equal(t, action.stateName, stateNameOf(in, "by filter"))
			require.Equal(t, before, stateNameOf(in, "not selected"))
			require.Equal(t, "pending", stateNameOf(in, "in another state"))
		})
	}
}

func TestB7_ActionSkipsOnlyALockedMessage(t *testing.T) {
	for name, action := range actions {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			var seqs []int64
			for _, id := range []string{"before", "locked", "after"} {
				action.store(t, in, inboxfixture.Message{ID: id}, "failed")
				seqs = append(seqs, seqOf(in, id))
			}
			before := stateNameOf(in, "locked")

			changed, err := action.byRow(storeWithLockedRow(t, in, "locked"), t.Context(), seqs...)

			require.NoError(t, err)
			require.Equal(t, inboxstore.Changed{Asked: 3, Changed: 2}, changed)
			require.Equal(t, before, stateNameOf(in, "locked"))
		})
	}
}

func TestB7_BulkActionContinuesBehindAPageThatItCannotChange(t *testing.T) {
	in := inboxfixture.New(t)
	for _, id := range []string{"already due", "second", "third"} {
		in.Postpone(inboxfixture.Message{ID: id}, time.Hour)
	}
	exec(t, in, `UPDATE inbox_stored SET due_at = 1 WHERE message_id = 'already due'`)

	changed, err := in.Store.RetryAllNow(t.Context(), inboxstore.DeadFilter{Limit: 1})

	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)
	require.Equal(t, "due", stateNameOf(in, "second"))
	require.Equal(t, "retrying", stateNameOf(in, "third"))
}

func TestB7_BulkReplaySkipsAMessageThatMayDuplicateAnother(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "displaced", Payload: "first"})
	in.Process(inboxfixture.Message{ID: "displaced", Payload: "second"})
	in.Bury(inboxfixture.Message{ID: identity.ReusedID(inboxfixture.Message{ID: "m"}.Key())})

	changed, err := in.Store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})

	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Skipped: 2}, changed)
}

func TestB7_GiveUpChangesAMessageThatNeedsItsOwnTransaction(t *testing.T) {
	in := inboxfixture.New(t)
	in.Postpone(inboxfixture.Message{ID: "plain"}, time.Hour)
	in.Postpone(inboxfixture.Message{ID: "m", Payload: "second"}, time.Hour)

	// An earlier release has stored a different dead message under the ID of the retry.
	in.Bury(inboxfixture.Message{ID: "dead", Payload: "first"})
	exec(t, in, `UPDATE inbox_stored SET message_id = 'm' WHERE state = 'dead'`)

	changed, err := in.Store.GiveUpAll(t.Context(), inboxstore.DeadFilter{})

	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 2, Changed: 2}, changed)
	require.Len(t, deadIDs(t, in, inboxstore.DeadFilter{}), 3)
}

// A dead message unblocks the next one with its ordering key, which could start before it is given up too.
func TestB7_GiveUpStartsWithTheLastPage(t *testing.T) {
	in := inboxfixture.New(t)
	in.Postpone(inboxfixture.Message{ID: "first"}, time.Hour)
	in.Postpone(inboxfixture.Message{ID: "last"}, time.Hour)
	exec(t, in, `UPDATE inbox_stored SET seq = ? WHERE message_id = 'last'`, inboxstore.MaxPage+1)
	exec(t, in, `CREATE TRIGGER outage BEFORE UPDATE ON inbox_stored WHEN OLD.message_id = 'first' BEGIN SELECT RAISE(ABORT, 'outage'); END`)
	var seqs []int64
	for seq := range int64(inboxstore.MaxPage + 1) {
		seqs = append(seqs, seq+1)
	}

	changed, err := in.Store.GiveUp(t.Context(), seqs...)

	require.ErrorContains(t, err, "outage")
	require.Equal(t, 1, changed.Changed)
	require.Equal(t, []string{"last"}, deadIDs(t, in, inboxstore.DeadFilter{}))
}

func TestB7_ActionWakesTheSubscribers(t *testing.T) {
	editDead := func(store *inboxstore.Store, ctx context.Context, seqs ...int64) (inboxstore.Changed, error) {
		return store.EditDead(ctx, seqs[0], inbox.Edit{Payload: []byte("corrected"), By: "ann"})
	}

	for name, test := range map[string]struct {
		action          rowAction
		on, thenArrives string
	}{
		"replay":  {action: (*inboxstore.Store).ReplayDead, on: "dead", thenArrives: "dead"},
		"edit":    {action: editDead, on: "dead", thenArrives: "dead"},
		"retry":   {action: (*inboxstore.Store).RetryNow, on: "retrying", thenArrives: "retrying"},
		"give up": {action: (*inboxstore.Store).GiveUp, on: "retrying", thenArrives: "blocked"},
	} {
		t.Run(name, func(t *testing.T) {
			withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
				in.Bury(inboxfixture.Message{ID: "dead"})
				in.Postpone(inboxfixture.Message{ID: "retrying", OrderingKey: "k"}, time.Hour)
				in.Accept(inboxfixture.Message{ID: "blocked", OrderingKey: "k"})

				subscriber, err := inboxstore.NewSubscriber(in.Store, inboxstore.SubscriberConfig{Poll: time.Hour})
				require.NoError(t, err)
				defer subscriber.Close()
				messages, err := subscriber.Subscribe(t.Context(), inboxfixture.Consumer)
				require.NoError(t, err)
				synctest.Sleep(time.Minute)

				_, err = test.action(in.Store, t.Context(), seqOf(in, test.on))

				require.NoError(t, err)
				msg := testutil.Receive(t, "a delivery", messages, testutil.Within(time.Second))
				msg.Ack()
				require.Equal(t, test.thenArrives, msg.UUID)
			})
		})
	}
}
