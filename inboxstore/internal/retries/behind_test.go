package retries_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestB11_B13_BlockedMessageIsAckedOnlyIfTheInboxHasIt(t *testing.T) {
	inLane := func(m inboxfixture.Message) inboxfixture.Message {
		m.OrderingKey = "account"
		return m
	}
	m := inLane(order)
	head := inLane(inboxfixture.Message{ID: "head"})
	block := func(f fixture) { f.Postpone(head, time.Hour) }
	wait := func(f fixture) {
		details := inboxtest.BrokerDetails()
		details.Queueing.AlwaysStore = true
		_, _, err := f.Protocol.Inbox.Behind(f.t.Context(), m.Postponed(), details)
		require.NoError(f.t, err)
	}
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
		"its row is being delivered":             {setup: []func(fixture){wait, func(f fixture) { f.deliver(m) }}, wantErr: delivery.ErrRowLeased},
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
			require.Equal(t, test.want, result{kept: kept, hasCopy: hasCopy, hasRetry: slices.Contains(f.stored(), "retry a accepted")})
		})
	}
}

func TestA1_PossibleConflictWaitsForItsFinalKeyIfItMustBeStored(t *testing.T) {
	f := newFixture(t)
	f.Process(order)
	details := estimatedKey
	details.Queueing.AlwaysStore = true

	kept, _, err := f.Protocol.Inbox.Behind(t.Context(), conflict.Postponed(), details)

	require.NoError(t, err)
	require.True(t, kept)
	require.Equal(t, []string{"retry a accepted"}, f.stored())
}

func TestB11_WaitingRedeliveryReplacesItsDeadRowAndMustRun(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)
	details := inboxtest.BrokerDetails()
	details.Queueing.AlwaysStore = true

	_, _, err := f.Protocol.Inbox.Behind(t.Context(), order.Postponed(), details)

	require.NoError(t, err)
	require.Equal(t, []string{"retry a accepted"}, f.stored())
	require.Equal(t, []string{"1"}, f.column(`SELECT must_run FROM inbox_stored`))
}
