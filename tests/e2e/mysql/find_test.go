//go:build extended

package mysql_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// longest returns a name or ID of the maximum length, with the given suffix.
func longest(end string) string {
	return strings.Repeat("é", (inbox.MaxID-len(end))/2) + strings.Repeat("x", (inbox.MaxID-len(end))%2) + end
}

// B8: names and IDs of the maximum length stay distinct and are not truncated.
func TestB8_LongestNames(t *testing.T) {
	_, work, in := openInbox(t, "")
	out := outboxstore.New(work)

	id := longest("1")
	key := longest("k")
	tenant := longest("t")
	for _, end := range []string{"1", "2"} {
		require.NoError(t, inboxtest.Protocol(in).Bury(t.Context(), inbox.Dead{
			Consumer: longest(end), MessageID: id, Tenant: tenant, IdempotencyKey: key, Topic: longest(end), Payload: []byte("x"), Error: longest(end), Attempts: 1,
		}))
		_, err := out.AppendOwn(t.Context(), outboxstore.Envelope{Topic: longest(end), Message: message.NewMessage(id, []byte("x"))})
		require.NoError(t, err)
	}

	for _, l := range []inbox.Lookup{{MessageID: id}, {Tenant: tenant, IdempotencyKey: key}} {
		found, err := in.Find(t.Context(), l)
		require.NoError(t, err)
		require.Len(t, found, 2)

		for i, end := range []string{"1", "2"} {
			require.Equal(t, []string{longest(end), longest(end), longest(end), id, tenant, key},
				[]string{found[i].Consumer, found[i].Topic, found[i].LastError, found[i].MessageID, found[i].Tenant, found[i].IdempotencyKey})
		}
	}

	found, err := out.Find(t.Context(), inbox.Lookup{MessageID: id})
	require.NoError(t, err)
	require.Len(t, found, 2)
	require.Equal(t, []string{longest("1"), longest("2")}, []string{found[0].Topic, found[1].Topic})

	found, err = out.Find(t.Context(), inbox.Lookup{MessageID: longest("2")})
	require.NoError(t, err)
	require.Empty(t, found)
}

// Lookup.Latest limits the search among dead and retrying messages only if their keys have no index.
func TestB8_KeyThatNoMessageHolds(t *testing.T) {
	_, _, in := openInbox(t, "")
	for _, id := range []string{"first", "second", "third"} {
		require.NoError(t, inboxtest.Protocol(in).Bury(t.Context(), died(id, "key of "+id)))
	}

	waits := failed("mailing", "waits", "x")
	waits.Key.IdempotencyKey = "key of waits"
	_, _, err := inboxtest.Protocol(in).Postpone(t.Context(), waits, hour)
	require.NoError(t, err)

	find := func(latest int) (ids []string) {
		for _, id := range []string{"first", "second", "third", "waits"} {
			found, err := in.Find(t.Context(), inbox.Lookup{IdempotencyKey: "key of " + id, Latest: latest})
			require.NoError(t, err)
			for _, f := range found {
				ids = append(ids, f.MessageID)
			}
		}
		return ids
	}

	require.Equal(t, []string{"first", "second", "third", "waits"}, find(1))
}

// B8: Find works when the number of topics exceeds the server's recursion limit.
func TestB8_MessageBehindManyTopics(t *testing.T) {
	db := openOne(t, servicetest.MySQLDSN(t))
	_, out := outboxOf(t, db, dialect.MySQL)
	execute(t, db, `INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata) SELECT i, CONCAT('topic-', i), i, 'x', '{}' FROM `+numbers(3000),
		`INSERT INTO outbox_messages_ids SELECT CONCAT('i', topic, 0x00, message_id), seq FROM outbox_messages`)
	_, err := out.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "zebras", Message: message.NewMessage("m", nil), IdempotencyKey: "k"})
	require.NoError(t, err)

	for _, l := range []inbox.Lookup{{MessageID: "m"}, {IdempotencyKey: "k"}, {MessageID: "2999"}} {
		found, err := out.Find(t.Context(), l)
		require.NoError(t, err)
		require.Len(t, found, 1, l)
	}
}

// B10: editing works with the longest topic and with arbitrary payload bytes. The saved copy
// preserves the original payload.
func TestB10_EditedMessageOfAnyBytes(t *testing.T) {
	var every []byte
	for i := range 256 {
		every = append(every, byte(i))
	}

	for name, set := range map[string]string{"": "", "other quotes": "?sql_mode=%27ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES%27", "found rows": "?clientFoundRows=true"} {
		t.Run(name, func(t *testing.T) {
			_, work, in := openInbox(t, set)
			out := outboxstore.New(work)
			edit := inbox.Edit{Payload: append(every, every...), Metadata: map[string]string{"it's": `"\é`}, By: "ann"}
			dead := died("m", "")
			dead.Payload = every
			require.NoError(t, inboxtest.Protocol(in).Bury(t.Context(), dead))
			rows, err := in.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)

			changed, err := in.EditDead(t.Context(), rows[0].Seq, edit)
			require.NoError(t, err)
			require.Equal(t, 1, changed.Changed)

			found, err := in.Find(t.Context(), inbox.Lookup{MessageID: "m"})
			require.NoError(t, err)
			require.Len(t, found, 2)

			for _, f := range found {
				if f.State == inbox.StateEdited {
					was, err := in.ReadEdited(t.Context(), f.Seq)
					require.NoError(t, err)
					require.Equal(t, every, []byte(was.Envelope.Message.Payload))
				}
			}

			queue := queuetest.Inbox(work, "billing")
			claimed, err := queue.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Hour})
			require.NoError(t, err)
			require.Len(t, claimed, 1)
			require.Equal(t, edit.Payload, []byte(claimed[0].Envelope.Message.Payload))
			require.Equal(t, edit.Metadata, map[string]string(claimed[0].Envelope.Message.Metadata))

			for n := range 2 {
				_, err = out.AppendOwn(t.Context(), outboxstore.Envelope{Topic: longest(fmt.Sprint(n)), Message: message.NewMessage("m", every)})
				require.NoError(t, err)
				claimed, err = out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Hour})
				require.NoError(t, err)
				require.Len(t, claimed, 1)

				_, err = queuetest.Of(out).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no exchange", Allowed: 1}})
				require.NoError(t, err)
				changed, err := out.Edit(t.Context(), claimed[0].Lease.Seq, edit)
				require.NoError(t, err)
				require.Equal(t, 1, changed.Changed)

				claimed, err = out.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 1, Lease: time.Hour})
				require.NoError(t, err)
				require.Len(t, claimed, 1)
				require.Equal(t, edit.Payload, []byte(claimed[0].Envelope.Message.Payload))
			}

			found, err = out.Find(t.Context(), inbox.Lookup{MessageID: "m"})
			require.NoError(t, err)
			require.Len(t, found, 4)
		})
	}
}
