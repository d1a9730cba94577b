//go:build extended

package control_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// uuidPrefix is a UUID without its last two digits.
const uuidPrefix = "3f2b8c1e-7a54-4d09-b6e3-91c0d5a7e2"

// modelMessage is a message in the outbox or the inbox. After an edit, payload is that of the original.
type modelMessage struct {
	consumer, topic, id, tenant, payload string
	erased                               bool
}

// copiesModel is the reference for the rules of eraser.plan in inboxstore/operator_erase.go.
type copiesModel struct{ outbox, inbox []*modelMessage }

// verdict returns what an erasure of tenant does to the inbox message in.
func (m *copiesModel) verdict(tenant string, in *modelMessage) string {
	sent := func(match func(*modelMessage) bool) bool {
		return slices.ContainsFunc(m.outbox, func(out *modelMessage) bool { return out.id == in.id && match(out) })
	}
	shared := sent(func(out *modelMessage) bool { return out.tenant != tenant })
	same := sent(func(out *modelMessage) bool {
		return out.tenant == tenant && !out.erased && out.payload == in.payload && ((!shared && strings.HasPrefix(in.id, uuidPrefix)) || out.topic == in.topic)
	})
	switch {
	case in.erased:
	case in.tenant == tenant:
		return "own"
	case in.tenant == "" && same:
		return "copy"
	case same, sent(func(out *modelMessage) bool {
		return out.tenant == tenant && (in.tenant == "" || (out.erased && !shared))
	}):
		return "listed"
	}

	return "unchanged"
}

// Two tenants send, receive and erase messages in random order. They share IDs and payloads.
func TestF5_ErasureOfCopiesMatchesModel(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		random := rand.New(rand.NewPCG(1, 2))
		verdicts := map[string]int{}

		pick := func(values ...string) string { return values[random.IntN(len(values))] }
		f := newInboxFixture(t, s)
		o := newOutboxRig(t, s)
		for sequence := range 8 {
			var m copiesModel
			a := fmt.Sprint("a", sequence)
			b := fmt.Sprint("b", sequence)
			for step := range 24 {
				next := &modelMessage{topic: pick("orders", "invoices"), id: fmt.Sprint(pick(uuidPrefix+"a", uuidPrefix+"b", "z"), sequence), tenant: pick(a, b), payload: pick("p", "p", "q")}
				switch {
				case step%8 == 7:
					m.erase(f, next.tenant, verdicts)
				case random.IntN(2) == 0:
					next.consumer = fmt.Sprint("consumer", step)
					next.tenant = pick("", "", next.tenant)
					m.receive(f, next, pick("accepted", "retrying", "dead", "edited", "canceled"))
				case !slices.ContainsFunc(m.outbox, func(out *modelMessage) bool { return out.id == next.id && out.topic == next.topic }):
					o.add(outboxstore.Envelope{Topic: next.topic, Tenant: next.tenant, Message: message.NewMessage(next.id, []byte(next.payload))})
					m.outbox = append(m.outbox, next)
				}
			}
		}

		require.Len(t, verdicts, 4, "the sequences must cover every verdict")
	})
}

func (m *copiesModel) receive(f inboxFixture, in *modelMessage, state string) {
	f.consumer = in.consumer
	f.tenant = in.tenant
	f.secret = in.payload

	in.topic = "orders"
	switch state {
	case "accepted":
		f.accept(in.id, "", 0)
		in.topic = ""
	case "retrying", "canceled":
		f.postpone(in.id, "")
	default:
		f.bury(in.id)
	}

	var err error
	switch state {
	case "edited":
		_, err = f.store.EditDead(f.t.Context(), f.find(in.id)[0].Seq, inbox.Edit{By: "operator", Payload: []byte("corrected")})
	case "canceled":
		_, err = f.store.Cancel(f.t.Context(), in.consumer, in.id)
	}
	require.NoError(f.t, err)

	m.inbox = append(m.inbox, in)
}

// erase compares a dry run and an erasure with the model.
func (m *copiesModel) erase(f inboxFixture, tenant string, verdicts map[string]int) {
	var listed []erasure.Message
	for _, in := range m.inbox {
		verdict := m.verdict(tenant, in)
		verdicts[verdict]++
		in.erased = in.erased || verdict == "own" || verdict == "copy"
		if verdict == "listed" {
			listed = append(listed, erasure.Message{Consumer: in.consumer, MessageID: in.id})
		}
	}

	predicted := storeapi.Erase(f.t.Context(), f.store, f.outbox.(erasure.Store), inbox.Erasure{Tenant: tenant, DryRun: true})
	result := storeapi.Erase(f.t.Context(), f.store, f.outbox.(erasure.Store), inbox.Erasure{Tenant: tenant})
	require.NoError(f.t, result.Err())
	require.Equal(f.t, predicted, result)
	require.ElementsMatch(f.t, listed, result.Unverified)

	for _, out := range m.outbox {
		out.erased = out.erased || out.tenant == tenant
		payloads := f.count(fmt.Sprintf("outbox_messages WHERE topic = '%s' AND message_id = '%s' AND length(payload) > 0", out.topic, out.id))
		require.Equal(f.t, out.erased, payloads == 0, "%+v", out)
	}

	for _, in := range m.inbox {
		payloads := f.count(fmt.Sprintf("inbox_stored WHERE (consumer = '%s' OR consumer LIKE '%[1]s (%%') AND message_id = '%s' AND length(payload) > 0", in.consumer, in.id))
		require.Equal(f.t, in.erased, payloads == 0, "%+v", in)

		f.consumer = in.consumer
		f.tenant = in.tenant

		if in.erased {
			require.Equal(f.t, inbox.Duplicate, f.redeliver(in.id), "%+v", in)
		}
	}
}
