package erase_test

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// A lifeStage is a state in which an erasure can find a message.
type lifeStage struct {
	name  string
	reach func(*testing.T, *inboxfixture.Inbox, inboxfixture.Message)

	unfinishedAs     inbox.State // empty if the message is finished
	erasedAs         inbox.State
	messages, errors int // what the erasure counts
}

var lifeStages = []lifeStage{
	{
		name:         "pending",
		reach:        func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) { in.Accept(m) },
		unfinishedAs: inbox.StateAccepted, erasedAs: inbox.StateCanceled, messages: 1,
	},
	{
		name:         "retrying",
		reach:        func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) { in.Postpone(m, time.Hour) },
		unfinishedAs: inbox.StateWaiting, erasedAs: inbox.StateCanceled, messages: 1, errors: 2,
	},
	{
		name:         "failing at the broker",
		reach:        failAtBroker,
		unfinishedAs: inbox.StateFailing, erasedAs: inbox.StateCanceled, messages: 1, errors: 2,
	},
	{
		name:         "dead",
		reach:        func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) { in.Bury(m) },
		unfinishedAs: inbox.StateDead, erasedAs: inbox.StateCanceled, messages: 1, errors: 1,
	},
	{
		name: "edited",
		reach: func(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
			in.Bury(m)
			_, err := in.Store.EditDead(t.Context(), in.Find(m.ID)[0].Seq, inbox.Edit{Payload: []byte("corrected"), By: "ann"})
			require.NoError(t, err)
		},
		unfinishedAs: inbox.StateAccepted, erasedAs: inbox.StateCanceled, messages: 2, errors: 1,
	},
	{
		name: "canceled",
		reach: func(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
			in.Accept(m)
			_, err := in.Store.Cancel(t.Context(), inboxfixture.Consumer, m.ID)
			require.NoError(t, err)
		},
		erasedAs: inbox.StateCanceled, messages: 1,
	},
	{
		name:     "processed",
		reach:    func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) { in.Process(m) },
		erasedAs: inbox.StateHandled,
	},
	{
		name: "processed after a failure",
		reach: func(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
			failAtBroker(t, in, m)
			in.Process(m)
		},
		erasedAs: inbox.StateHandled, errors: 2,
	},
	{
		name: "processed beside its retry",
		reach: func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
			in.Postpone(m, time.Hour)
			in.Process(m)
		},
		erasedAs: inbox.StateHandled, messages: 1, errors: 2,
	},
	{
		name: "processed after its death",
		reach: func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
			in.Bury(m)
			in.Process(m)
		},
		erasedAs: inbox.StateHandled, messages: 1, errors: 1,
	},
}

// inboxWithEveryStage returns an inbox in which the tenant has a message in each stage, with the stage's name as its ID.
func inboxWithEveryStage(t *testing.T) *inboxfixture.Inbox {
	in := inboxfixture.New(t)
	for _, stage := range lifeStages {
		stage.reach(t, in, tenantMessage(stage.name))
	}
	return in
}

// dataOfEveryStage returns the data of each message of inboxWithEveryStage.
func dataOfEveryStage(t *testing.T, in *inboxfixture.Inbox) map[string][]string {
	data := map[string][]string{}
	for _, stage := range lifeStages {
		data[stage.name] = dataOf(t, in, stage.name)
	}
	return data
}

// countsOf returns what an erasure of messages in the given stages counts.
func countsOf(stages ...lifeStage) (counts inbox.EraseResult) {
	for _, stage := range stages {
		counts.Messages += stage.messages
		counts.Errors += stage.errors
		if stage.unfinishedAs != "" {
			counts.Canceled++
		}
	}
	return counts
}

func withoutList(result inbox.EraseResult) inbox.EraseResult {
	result.Unfinished = nil
	return result
}

func TestF5_ErasureByIDRemovesTheDataInEveryState(t *testing.T) {
	in := inboxWithEveryStage(t)

	for _, stage := range lifeStages {
		t.Run(stage.name, func(t *testing.T) {
			before := slices.DeleteFunc(in.Find(stage.name), func(f inbox.Finding) bool { return f.State == inbox.StateEdited })[0]
			want := countsOf(stage)
			if stage.unfinishedAs != "" {
				want.Unfinished = []inbox.UnfinishedMessage{{
					State:     stage.unfinishedAs,
					Consumer:  inboxfixture.Consumer,
					Topic:     before.Topic,
					MessageID: stage.name,
					Seq:       before.Seq,
				}}
			}

			result := erase(t, in, inbox.Erasure{MessageID: stage.name})

			require.Equal(t, want, result)
			requireErased(t, in, stage.name, stage.erasedAs)
			require.Equal(t, inbox.Duplicate, in.Process(tenantMessage(stage.name)))
		})
	}
}

func TestF5_ErasureByTenantRemovesTheDataInEveryState(t *testing.T) {
	in := inboxWithEveryStage(t)

	result := erase(t, in, inbox.Erasure{Tenant: tenant})

	require.Equal(t, countsOf(lifeStages...), withoutList(result))
	require.Len(t, result.Unfinished, result.Canceled)
	require.True(t, slices.IsSortedFunc(result.Unfinished, func(a, b inbox.UnfinishedMessage) int { return cmp.Compare(a.Seq, b.Seq) }))
	for _, stage := range lifeStages {
		requireErased(t, in, stage.name, stage.erasedAs)
	}

	t.Run("a repetition counts nothing", func(t *testing.T) {
		require.Zero(t, erase(t, in, inbox.Erasure{Tenant: tenant}))
	})

	t.Run("the original of an edit still names its editor", func(t *testing.T) {
		found := in.Find("edited")

		require.Len(t, found, 2)
		require.Equal(t, inbox.StateEdited, found[1].State)
		require.Equal(t, "ann", found[1].By)
	})
}

func TestF5_ErasureChangesOnlyWhatItSelects(t *testing.T) {
	in := inboxWithEveryStage(t)
	before := dataOfEveryStage(t, in)

	for name, selection := range map[string]inbox.Erasure{
		"another tenant":   {Tenant: "other"},
		"another consumer": {Tenant: tenant, Consumer: "shipping"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Zero(t, erase(t, in, selection))
			for _, stage := range lifeStages {
				selection.MessageID = stage.name
				require.Zero(t, erase(t, in, selection), stage.name)
			}

			require.Equal(t, before, dataOfEveryStage(t, in))
		})
	}

	t.Run("neither an ID nor a tenant", func(t *testing.T) {
		_, err := in.Store.Erase(t.Context(), inbox.Erasure{Consumer: inboxfixture.Consumer})

		require.ErrorContains(t, err, "neither MessageID nor Tenant")
		require.Equal(t, before, dataOfEveryStage(t, in))
	})
}

func TestF5_DryRunCountsButChangesNothing(t *testing.T) {
	in := inboxWithEveryStage(t)
	before := dataOfEveryStage(t, in)

	require.Equal(t, countsOf(lifeStages...), withoutList(erase(t, in, inbox.Erasure{Tenant: tenant, DryRun: true})))
	for _, stage := range lifeStages {
		result := erase(t, in, inbox.Erasure{MessageID: stage.name, DryRun: true})
		require.Equal(t, countsOf(stage), withoutList(result), stage.name)
	}

	require.Equal(t, before, dataOfEveryStage(t, in))
}

func TestF5_FinishedOnlySparesUnfinishedAndDeadMessages(t *testing.T) {
	in := inboxWithEveryStage(t)
	before := dataOfEveryStage(t, in)

	result := erase(t, in, inbox.Erasure{Tenant: tenant, FinishedOnly: true})

	require.Zero(t, result.Canceled)
	require.Equal(t, countsOf(lifeStages...).Canceled, result.Spared)
	require.Len(t, result.Unfinished, result.Spared)
	for _, stage := range lifeStages {
		if stage.unfinishedAs == "" {
			requireErased(t, in, stage.name, stage.erasedAs)
		} else {
			require.Equal(t, before[stage.name], dataOf(t, in, stage.name))
		}
	}
}

func TestF5_ErasureEndsTheLeaseOfARunningHandler(t *testing.T) {
	in := inboxfixture.New(t)
	m := tenantMessage("m")
	lease := takeLease(t, in, m)

	result := erase(t, in, inbox.Erasure{MessageID: "m"})

	require.Equal(t, 1, result.Canceled)
	requireErased(t, in, "m", inbox.StateCanceled)
	err := in.DB.Work.Do(t.Context(), func(ctx context.Context) error { return in.Protocol.CompleteLease(ctx, m.Key(), lease) })
	require.ErrorIs(t, err, inbox.ErrLeaseLost)
}

func TestF5_ErasureReservesTheIdempotencyKeyUnlessTheMessageIsDead(t *testing.T) {
	withKey := func(id, key string) inboxfixture.Message {
		return inboxfixture.Message{ID: id, Tenant: tenant, IdempotencyKey: key}
	}

	for name, erasures := range map[string][]inbox.Erasure{
		"by ID":     {{MessageID: "retrying"}, {MessageID: "dead"}},
		"by tenant": {{Tenant: tenant}},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			in.Postpone(withKey("retrying", "key of the retry"), time.Hour)
			in.Bury(withKey("dead", "key of the dead"))

			for _, e := range erasures {
				erase(t, in, e)
			}

			require.Equal(t, inbox.Duplicate, in.Process(withKey("resend", "key of the retry")))
			require.Equal(t, inbox.Fresh, in.Process(withKey("correction", "key of the dead")))
		})
	}
}

func TestF5_ErasureReservesTheIDOfAMessageWhoseKeyIsTaken(t *testing.T) {
	in := inboxfixture.New(t)
	for _, id := range []string{"first", "second"} {
		in.Postpone(inboxfixture.Message{ID: id, Tenant: tenant, IdempotencyKey: "key of " + id}, time.Hour)
	}
	in.Process(inboxfixture.Message{ID: "holder", Tenant: tenant, IdempotencyKey: "key of first"})

	erase(t, in, inbox.Erasure{Tenant: tenant})

	requireErased(t, in, "first", inbox.StateCanceled)
	requireErased(t, in, "second", inbox.StateCanceled)
}

func TestF5_ErasureReservesTheInnerIDOfAMessage(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(tenantMessage("on the same page"))
	buryWithOrigin(t, in, tenantMessage("outer"), rowformat.Origin{Broker: true, KeyConfirmed: true, InnerID: "inner"})

	erase(t, in, inbox.Erasure{Tenant: tenant, Consumer: inboxfixture.Consumer})

	requireErased(t, in, "outer", inbox.StateCanceled)
	requireErased(t, in, "inner", inbox.StateHandled)
}

// Two tenants can use one ID if the first message is dead.
func TestF5_ErasureLeavesAnotherTenantsMessageWithTheSameID(t *testing.T) {
	ofOther := inboxfixture.Message{ID: "m", Payload: "of the other tenant", Tenant: "other"}

	t.Run("the tenant's message is dead", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Bury(tenantMessage("m"))
		in.Process(ofOther)

		result := erase(t, in, inbox.Erasure{Tenant: tenant})

		require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: 1}, withoutList(result))
		require.Equal(t, []string{"digest in billing"}, dataOf(t, in, "m"))
		require.False(t, in.Find("m")[0].Erased)
		require.Equal(t, []string{"m"}, column(t, in, `SELECT message_id FROM inbox_stored WHERE erased_at IS NOT NULL`))
	})

	t.Run("the other tenant's message is dead", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Bury(ofOther)
		in.Process(tenantMessage("m"))

		erase(t, in, inbox.Erasure{Tenant: tenant, MessageID: "m"})

		require.Equal(t, []string{"attempt in billing"}, dataOf(t, in, "m"))
		require.True(t, in.Find("m")[0].Erased)
		require.Equal(t, []string{ofOther.Payload}, column(t, in, `SELECT payload FROM inbox_stored WHERE state = 'dead'`))
	})

	t.Run("the tenant's message is running beside that dead one", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Bury(ofOther)
		takeLease(t, in, tenantMessage("m"))

		erase(t, in, inbox.Erasure{Tenant: tenant, MessageID: "m"})

		require.Equal(t, []inbox.State{inbox.StateCanceled, inbox.StateDead}, in.States("m"))
		require.Equal(t, []string{ofOther.Payload}, column(t, in, `SELECT payload FROM inbox_stored WHERE state = 'dead'`))
	})

	t.Run("only an error of the tenant remains", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Bury(tenantMessage("m"))
		_, err := in.Store.DiscardAllDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		in.Accept(ofOther)

		result := erase(t, in, inbox.Erasure{Tenant: tenant})

		require.Equal(t, inbox.EraseResult{Errors: 1}, result)
		require.Equal(t, []string{"content in billing", "digest in billing"}, dataOf(t, in, "m"))
		require.Equal(t, []inbox.State{inbox.StateAccepted}, in.States("m"))
	})
}

func TestF5_ErasureRemovesEveryMessageWithTheID(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "m", Payload: "displaced"})
	takeLease(t, in, inboxfixture.Message{ID: "m", Payload: "running"})
	processAs(t, in, "shipping", tenantMessage("m"))

	result := erase(t, in, inbox.Erasure{MessageID: "m"})

	require.Equal(t, 2, result.Canceled)
	require.Empty(t, dataOf(t, in, "m"))
	require.Empty(t, column(t, in, `SELECT message_id FROM inbox_stored WHERE erased_at IS NULL`))
}

func TestF5_ErasureFindsTheErrorsOfADiscardedMessage(t *testing.T) {
	forEachSelection(t, func(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure) {
		in.Bury(tenantMessage("m"))
		_, err := in.Store.DiscardAllDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)

		require.Equal(t, inbox.EraseResult{Errors: 1}, erase(t, in, e))
		require.Empty(t, dataOf(t, in, "m"))
	})
}

func TestF5_ResultListsALimitedNumberOfUnfinishedMessages(t *testing.T) {
	in := inboxfixture.New(t)
	exec(t, in, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i <= ?)
		INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, payload, metadata) SELECT 'billing', '', i, ?, x'', '{}' FROM n`,
		erasure.MaxUnfinished, tenant)

	result := erase(t, in, inbox.Erasure{Tenant: tenant, DryRun: true})

	require.Equal(t, erasure.MaxUnfinished+1, result.Canceled)
	require.Len(t, result.Unfinished, erasure.MaxUnfinished)
}

func TestF5_MessageOfUnknownTenantMakesTheErasureIncomplete(t *testing.T) {
	in := inboxfixture.New(t)
	buryWithOrigin(t, in, inboxfixture.Message{ID: "unknown", Payload: "private"}, rowformat.Origin{Broker: true})
	buryWithOrigin(t, in, inboxfixture.Message{ID: "has no key function"}, rowformat.Origin{Broker: true, KeyFromMessage: true})
	in.Bury(inboxfixture.Message{ID: "has a final key"})
	in.Accept(inboxfixture.Message{ID: "accepted"})

	for name, test := range map[string]struct {
		erasure      inbox.Erasure
		unattributed int
		err          error
	}{
		"by tenant":            {erasure: inbox.Erasure{Tenant: tenant}, unattributed: 1, err: inbox.ErrErasureIncomplete},
		"by tenant and its ID": {erasure: inbox.Erasure{Tenant: tenant, MessageID: "unknown"}, unattributed: 1, err: inbox.ErrErasureIncomplete},
		"a dry run":            {erasure: inbox.Erasure{Tenant: tenant, DryRun: true}, unattributed: 1},
		"another ID":           {erasure: inbox.Erasure{Tenant: tenant, MessageID: "has a final key"}},
		"another consumer":     {erasure: inbox.Erasure{Tenant: tenant, Consumer: "shipping"}},
	} {
		t.Run(name, func(t *testing.T) {
			result, err := in.Store.Erase(t.Context(), test.erasure)

			require.ErrorIs(t, err, test.err)
			require.Equal(t, inbox.EraseResult{Unattributed: test.unattributed}, result)
			require.Contains(t, dataOf(t, in, "unknown"), "content in billing")
		})
	}

	t.Run("a transaction is not rolled back", func(t *testing.T) {
		require.NoError(t, in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
			_, err := in.Store.Erase(ctx, inbox.Erasure{Tenant: tenant})
			return err
		}))
	})

	t.Run("a handler is not failed", func(t *testing.T) {
		handlerCtx := delivery.New(message.NewMessage("request", nil), delivery.Pipeline{})

		_, err := in.Store.Erase(handlerCtx, inbox.Erasure{Tenant: tenant})

		require.NoError(t, err)
	})
}

func TestF5_RecordedAttemptShowsTheTenantOfAMessage(t *testing.T) {
	in := inboxfixture.New(t)
	failAtBroker(t, in, tenantMessage("m"))
	buryWithOrigin(t, in, inboxfixture.Message{ID: "m", Payload: "private"}, rowformat.Origin{Broker: true})

	result := erase(t, in, inbox.Erasure{Tenant: tenant})

	require.Zero(t, result.Unattributed)
	requireErased(t, in, "m", inbox.StateCanceled)
}

func TestF5_ErasureRemovesTheTenantFromTheThrottle(t *testing.T) {
	in := inboxfixture.New(t)
	exec(t, in, `INSERT INTO inbox_stored_throttles (consumer, last_tenant) VALUES ('billing', ?1), ('shipping', ?1)`, tenant)
	exec(t, in, `INSERT INTO inbox_stored_rates VALUES ('billing', ?1, 1, 1, 1), ('shipping', ?1, 1, 1, 1)`, tenant)
	in.Accept(tenantMessage("m"))
	consumersThatNameTheTenant := func() []string {
		return column(t, in, `SELECT consumer FROM inbox_stored_throttles WHERE last_tenant = ?1
			UNION SELECT consumer FROM inbox_stored_rates WHERE tenant_id = ?1`, tenant)
	}

	erase(t, in, inbox.Erasure{Tenant: tenant, DryRun: true})
	erase(t, in, inbox.Erasure{Tenant: tenant, FinishedOnly: true})
	require.Equal(t, []string{"billing", "shipping"}, consumersThatNameTheTenant(), "the limits apply to the spared message")

	erase(t, in, inbox.Erasure{Tenant: tenant, Consumer: "billing"})
	require.Equal(t, []string{"shipping"}, consumersThatNameTheTenant())

	erase(t, in, inbox.Erasure{Tenant: tenant})
	require.Empty(t, consumersThatNameTheTenant())
}

func TestF7_ErasureChangesNothingIfATableIsMissing(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(tenantMessage("m"))
	exec(t, in, `DROP TABLE inbox_stored_rates`)

	require.Error(t, in.Protocol.Eraser().Check(t.Context(), inbox.Erasure{Tenant: tenant}))
	_, err := in.Store.Erase(t.Context(), inbox.Erasure{Tenant: tenant})

	require.Error(t, err)
	require.Equal(t, []inbox.State{inbox.StateAccepted}, in.States("m"))
}
