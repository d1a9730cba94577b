package retries_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// wait stores a broker's message in the retry queue before it has run.
func (f fixture) wait(p delivery.Postponed) {
	f.t.Helper()

	details := inboxtest.BrokerDetails()
	details.Queueing.AlwaysStore = true
	_, _, err := f.Protocol.Inbox.Behind(f.t.Context(), p, details)
	require.NoError(f.t, err)
}

func TestB11_B13_BlockedMessageIsAckedOnlyIfTheInboxHasIt(t *testing.T) {
	inLane := func(m inboxfixture.Message) inboxfixture.Message {
		m.OrderingKey = "account"
		return m
	}
	m := inLane(order)
	head := inLane(inboxfixture.Message{ID: "head"})
	block := func(f fixture) { f.Postpone(head, time.Hour) }
	wait := func(f fixture) { f.wait(m.Postponed()) }
	retry := func(f fixture) { f.Postpone(m, time.Hour) }

	type result struct{ kept, hasCopy, hasRetry bool }
	for name, test := range map[string]struct {
		setup    []func(fixture)
		queueing delivery.BehindOptions
		want     result
		wantErr  error
	}{
		"new":             {setup: []func(fixture){block}, want: result{kept: true, hasRetry: true}},
		"already waiting": {setup: []func(fixture){block, wait}, want: result{kept: true, hasRetry: true}},
		"processed":       {setup: []func(fixture){block, func(f fixture) { f.Process(m) }}},
		"accepted":        {setup: []func(fixture){block, func(f fixture) { f.Accept(m) }}, want: result{kept: true}},
		"conflict":        {setup: []func(fixture){block, func(f fixture) { f.Process(conflict) }}, wantErr: delivery.ErrConflict},
		"processed, and it must be stored": {
			setup: []func(fixture){func(f fixture) { f.Process(m) }}, queueing: delivery.BehindOptions{AlwaysStore: true},
		},
		"not to be stored": {
			setup: []func(fixture){block}, queueing: delivery.BehindOptions{FailIfBlocked: true}, wantErr: delivery.ErrBlocked,
		},
		"its retry is not first": {setup: []func(fixture){block, retry}, want: result{kept: true, hasRetry: true}},
		"its retry is first":     {setup: []func(fixture){retry}, want: result{hasCopy: true, hasRetry: true}},
		"its retry is first, and keeps its backoff": {
			setup: []func(fixture){retry}, queueing: delivery.BehindOptions{AckIfStoredFirst: true}, want: result{kept: true, hasRetry: true},
		},
		"its retry is first, and it must be stored": {
			setup: []func(fixture){retry}, queueing: delivery.BehindOptions{AlwaysStore: true}, want: result{kept: true, hasRetry: true},
		},
		"its row is first, but has never failed": {setup: []func(fixture){wait}, want: result{kept: true, hasRetry: true}},
		"its row is being delivered":             {setup: []func(fixture){wait, func(f fixture) { f.Deliver(m) }}, wantErr: delivery.ErrRowLeased},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			for _, step := range test.setup {
				step(f)
			}
			details := inboxtest.BrokerDetails()
			details.Queueing = test.queueing

			kept, hasCopy, err := f.Protocol.Inbox.Behind(t.Context(), m.Postponed(), details)

			require.ErrorIs(t, err, test.wantErr)
			require.Equal(t, test.want, result{kept: kept, hasCopy: hasCopy, hasRetry: slices.Contains(f.Stored(), "retry a accepted")})
		})
	}
}

func TestA1_PossibleConflictWaitsForItsFinalKeyOnlyIfItMustBeStored(t *testing.T) {
	for _, alwaysStore := range []bool{true, false} {
		f := newFixture(t)
		f.Process(order)
		f.Postpone(inboxfixture.Message{ID: "head", OrderingKey: "account"}, time.Hour)
		blocked := conflict.Postponed()
		blocked.OrderingKey = "account"
		details := estimatedKey
		details.Queueing.AlwaysStore = alwaysStore

		kept, _, err := f.Protocol.Inbox.Behind(t.Context(), blocked, details)

		require.NoError(t, err)
		require.Equal(t, alwaysStore, kept)
		require.Equal(t, alwaysStore, slices.Contains(f.Stored(), "retry a accepted"))
	}
}

func TestB11_WaitingRedeliveryReplacesItsDeadRowAndMustRun(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)

	f.wait(order.Postponed())

	require.Equal(t, []string{"retry a accepted"}, f.Stored())
	require.Equal(t, []string{"1"}, f.Column(`SELECT must_run FROM inbox_stored`))
}

func TestB11_DuplicateLeavesAWaitingRowUnchanged(t *testing.T) {
	f := newFixture(t)
	f.wait(payment.Postponed())
	duplicate := payment.Postponed()
	duplicate.Payload = []byte("other")

	f.wait(duplicate)

	require.Equal(t, []string{"payment"}, f.Column(`SELECT payload FROM inbox_stored`))
}

func TestB11_DuplicateOfAWaitingRowDeletesAConcurrentDeadRow(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)
	f.Exec(`UPDATE inbox_stored SET message_id = 'hidden'`)
	f.wait(order.Postponed())
	f.Exec(`UPDATE inbox_stored SET message_id = ?`, order.ID)

	f.wait(order.Postponed())

	require.Equal(t, []string{"retry a accepted"}, f.Stored())
	require.Equal(t, []string{"1"}, f.Column(`SELECT must_run FROM inbox_stored`))
}
