package control_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/erasure"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestF5_ErasureIncludesInboxCopies(t *testing.T) {
	cancelOnSQL(t, func(t *testing.T, s stores) {
		f, o := newInboxFixture(t, s), newOutboxRig(t, s)
		f.tenant = ""
		send := func(tenant, topic string, ids ...string) {
			for _, id := range ids {
				o.add(outboxstore.Envelope{Topic: topic, Tenant: tenant, Message: message.NewMessage(id, []byte(f.secret))})
			}
		}
		send("acme", "orders", "dead", "retrying", "accepted", "edited", "recovered", "ours", "differs", "named", "failing", "late")
		send("other", "invoices", "ours")
		send("acme", "invoices", "theirs")
		send("other", "orders", "theirs")
		for _, id := range []string{"dead", "edited", "ours", "theirs", "unrelated"} {
			f.bury(id)
		}
		f.postpone("retrying", "")
		f.accept("accepted", "", 0)
		_, err := f.store.EditDead(t.Context(), f.find("edited")[0].Seq, inbox.Edit{By: "operator", Payload: []byte("corrected")})
		require.NoError(t, err)
		f.fail("failing")
		f.fail("recovered")
		f.redeliver("recovered")
		differs, named := f, f
		differs.secret, named.tenant = "another producer's payload", "other"
		differs.bury("differs")
		named.bury("named")

		erase := func(e inbox.Erasure, messages int, unverified ...string) {
			t.Helper()
			for _, e.DryRun = range []bool{true, false} {
				r := erasure.Run(t.Context(), f.store, s.outbox.(erasure.Store), e)
				require.NoError(t, r.Err())
				require.Equal(t, messages, r.Inbox.Messages)
				var ids []string
				for _, m := range r.Unverified {
					ids = append(ids, m.MessageID)
				}
				require.Equal(t, unverified, ids)
			}
		}
		erase(inbox.Erasure{Tenant: "acme", MessageID: "dead"}, 1)
		erase(inbox.Erasure{Tenant: "acme"}, 5, "differs", "failing", "named", "theirs")
		f.bury("late")
		erase(inbox.Erasure{Tenant: "acme"}, 0, "differs", "failing", "late", "named", "theirs")

		for _, id := range []string{"differs", "named", "theirs", "unrelated", "late"} {
			require.False(t, f.finding(id, inbox.StateDead).Erased, id)
		}
		require.Equal(t, 5, f.count("inbox_stored WHERE length(payload) > 0"))
		require.Zero(t, f.count("inbox_schema_attempts WHERE message_id IN ('dead', 'retrying', 'recovered')"))
		require.Equal(t, inbox.Duplicate, f.redeliver("retrying"))
	})
}
