//go:build extended

package control_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestF5_ErasureIncludesInboxCopies(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		o := newOutboxRig(t, s)
		f.tenant = ""

		send := func(tenant, topic string, ids ...string) {
			for _, id := range ids {
				o.add(outboxstore.Envelope{Topic: topic, Tenant: tenant, Message: message.NewMessage(id, []byte(f.secret))})
			}
		}

		accepted := watermill.NewUUID() // its copy has no topic
		send("acme", "orders", "dead", "retrying", accepted, "edited", "recovered", "ours", "differs", "named", "failing", "late")
		send("other", "invoices", "ours")
		send("acme", "invoices", "theirs")
		send("other", "orders", "theirs")

		for _, id := range []string{"dead", "edited", "ours", "theirs", "unrelated"} {
			f.bury(id)
		}

		f.postpone("retrying", "")
		f.accept(accepted, "", 0)
		_, err := f.store.EditDead(t.Context(), f.find("edited")[0].Seq, inbox.Edit{By: "operator", Payload: []byte("corrected")})
		require.NoError(t, err)

		f.fail("failing")
		f.fail("recovered")
		f.redeliver("recovered")
		differs := f
		named := f
		differs.secret = "another producer's payload"
		named.tenant = "other"
		differs.bury("differs")
		named.bury("named")

		erase := func(e inbox.Erasure, messages int, unverified ...string) {
			t.Helper()

			for _, e.DryRun = range []bool{true, false} {
				r := storeapi.Erase(t.Context(), f.store, s.outbox.(erasure.Store), e)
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

// Two producers that number their messages can send the same ID and payload on different topics.
func TestF5_ErasureKeepsAnotherProducersMessage(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		o := newOutboxRig(t, s)
		f.tenant = ""

		for _, c := range []struct {
			id, payload string
			isCopy      bool
		}{
			{"1001", "", false}, {"1002", "{}", false}, {"1003", `{"id":1003}`, false}, {"00000000000000000000001004", "{}", false},
			{watermill.NewUUID(), "", false}, {watermill.NewUUID(), "{}", true}, {watermill.NewULID(), "{}", true},
		} {
			o.add(outboxstore.Envelope{Topic: "customers", Tenant: c.id, Message: message.NewMessage(c.id, []byte(c.payload))})
			f.secret = c.payload
			f.postpone(c.id, "") // on the topic "orders"
			r := storeapi.Erase(t.Context(), f.store, s.outbox.(erasure.Store), inbox.Erasure{Tenant: c.id})

			require.NoError(t, r.Err())
			assert.Equal(t, c.isCopy, r.Inbox.Canceled == 1, "canceled: %+v", c)
			assert.Equal(t, !c.isCopy, len(r.Unverified) == 1, "listed: %+v", c)
		}
	}, "sqlite")
}
