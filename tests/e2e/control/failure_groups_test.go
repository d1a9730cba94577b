package control_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestB9_GroupTextsSelectTheirMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		ctx := t.Context()
		in := s.inbox.(*inboxstore.Store)
		out := s.outbox.(*outboxstore.Store)
		for i, text := range []string{
			"provider answered 402", "provider answered 503", "provider answered 17", "no mailbox ann1@example.com", "no mailbox <Bob@example.org>",
		} {
			id := fmt.Sprint("m", i)
			require.NoError(t, inboxtest.Protocol(in).Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: id, Topic: "orders", Error: text}))
			_, _, err := inboxtest.Protocol(in).Postpone(ctx, delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "r" + id}, UUID: "r" + id, Topic: "orders", Error: text},
				func(int) time.Duration { return time.Hour })
			require.NoError(t, err)

			_, err = out.AppendOwn(ctx, outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, nil)})
			require.NoError(t, err)
			claimed, err := out.Claim(ctx, outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Minute})
			require.NoError(t, err)

			_, err = queuetest.Of(out).Reject(ctx, []storage.Rejection{{Lease: claimed[0].Lease, Error: text, Allowed: 1}})
			require.NoError(t, err)
		}

		for group, want := range map[string]struct{ groups, messages int }{
			"":                      {4, 5},
			"provider answered 402": {1, 1},
			"provider answered ##":  {1, 1},
			"no mailbox ##@##":      {1, 2},
			// A text that is no group's pattern selects nothing.
			"provider answered #":         {0, 0},
			"no mailbox ann#@example.com": {0, 0},
		} {
			found, err := in.FailureGroups(ctx, inboxstore.DeadFilter{Group: group})
			require.NoError(t, err)
			require.Len(t, found.Groups, want.groups, group)

			dead, err := in.ListDead(ctx, inboxstore.DeadFilter{Group: group})
			require.NoError(t, err)
			require.Len(t, dead, want.messages, group)

			failing, err := in.Failing(ctx, inboxstore.DeadFilter{Group: group})
			require.NoError(t, err)
			require.Len(t, failing, want.messages, group)

			found, err = out.FailureGroups(ctx, outboxstore.Filter{Group: group})
			require.NoError(t, err)
			require.Len(t, found.Groups, want.groups, group)

			rows, err := out.List(ctx, outboxstore.Filter{Group: group})
			require.NoError(t, err)
			require.Len(t, rows, want.messages, group)
		}
	})
}
