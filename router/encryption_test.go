package router_test

import (
	"bytes"
	"context"
	"crypto/cipher"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

// These tests check the advice on encryption in docs/security.md, with the example's keyring.

const confidential = "account 12345678"

func newKeyring(t *testing.T) *keyring {
	keys := &keyring{keys: map[byte]cipher.AEAD{}}
	require.NoError(t, keys.rotate(1, bytes.Repeat([]byte{1}, 32)))
	return keys
}

// tablesWithPlaintext searches every column of a SQLite database.
func tablesWithPlaintext(t *testing.T, db *sql.DB) []string {
	x := sqlx.NewDb(db, "sqlite")
	var columns []struct{ Table, Column string }
	require.NoError(t, x.Select(&columns, `SELECT m.name AS "table", c.name AS "column"
		FROM sqlite_master AS m, pragma_table_info(m.name) AS c WHERE m.type = 'table' ORDER BY 1`))
	require.NotEmpty(t, columns)

	var tables []string
	for _, c := range columns {
		var found bool
		query := fmt.Sprintf(`SELECT count(*) > 0 FROM %q WHERE instr(CAST(%q AS BLOB), ?) > 0`, c.Table, c.Column)
		require.NoError(t, x.Get(&found, query, []byte(confidential)))
		if found {
			tables = append(tables, c.Table)
		}
	}

	return slices.Compact(tables)
}

func TestEncryptedPayloadIsNotStoredInPlaintext(t *testing.T) {
	for place, leaks := range map[string][]string{
		"handler": nil, "middleware": nil, "decorator": nil,
		"subscriber wrapper": {"inbox_stored"}, // also shows that the search finds plaintext
	} {
		t.Run(place, func(t *testing.T) {
			t.Parallel()

			cfg := router.Config{Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Minute}}}
			if place == "middleware" {
				withOuterMiddlewares(&cfg)
			}

			h := routertest.New(t, cfg)
			keys := newKeyring(t)
			decrypt := func(msg *message.Message) {
				var err error
				msg.Payload, err = keys.decrypt(msg.Payload)
				assert.NoError(t, err)
			}

			decrypting := func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					decrypt(msg)
					return next(msg)
				}
			}

			unavailable := errors.New("the bank is unavailable")
			failure := unavailable
			handler := func(msg *message.Message) ([]*message.Message, error) {
				assert.Equal(t, confidential, string(msg.Payload))
				return []*message.Message{message.NewMessage("paid-"+msg.UUID, keys.encrypt(msg.Payload))}, failure
			}

			subscriber := h.Subscriber
			switch place {
			case "handler":
				handler = decrypting(handler)
			case "middleware":
				h.Router.AddMiddleware(decrypting)
			case "decorator":
				h.Router.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(decrypt))
			case "subscriber wrapper":
				wrapper, err := message.MessageTransformSubscriberDecorator(decrypt)(subscriber)
				require.NoError(t, err)
				subscriber = router.Configure(wrapper, router.SubscriberConfig{Ordered: router.Off})
			}

			h.Router.AddHandler("payouts", "requested", subscriber, "paid", nil, handler)

			messages := 1
			require.NoError(t, h.Work.Do(t.Context(), func(ctx context.Context) error {
				payload := keys.encrypt([]byte(confidential))
				return h.Outbox.Publisher().Publish("requested",
					message.NewMessageWithContext(ctx, "published", payload))
			}))

			if place != "subscriber wrapper" { // accepted messages bypass the subscriber
				messages++
				_, err := h.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{
					Consumer: "payouts",
					Message:  message.NewMessage("accepted", keys.encrypt([]byte(confidential))),
				})
				require.NoError(t, err)
			}

			require.ErrorIs(t, h.Advance(0), unavailable)
			require.Empty(t, h.Dead())
			assert.Equal(t, leaks, tablesWithPlaintext(t, h.DB), "retrying")

			require.ErrorIs(t, h.Advance(time.Hour), unavailable)
			dead := h.Dead()
			require.Len(t, dead, messages)
			assert.Equal(t, leaks, tablesWithPlaintext(t, h.DB), "dead")

			failure = nil
			require.NoError(t, keys.rotate(2, bytes.Repeat([]byte{2}, 32)))

			for _, row := range dead {
				_, err := h.Inbox.ReplayDead(t.Context(), row.Seq)
				require.NoError(t, err)
			}

			require.NoError(t, h.Advance(0))
			require.Len(t, h.Published("paid"), messages)
			assert.Subset(t, leaks, tablesWithPlaintext(t, h.DB), "processed")
		})
	}
}

func TestProducerRetriesWithEncryptedPayload(t *testing.T) {
	t.Parallel()

	h := routertest.New(t, router.Config{Strict: true})
	keys := newKeyring(t)
	h.Router.AddConsumerHandler("payouts", "requested", h.Subscriber, doNothing)

	publish := func(id string, payload []byte) error {
		return h.Work.Do(t.Context(), func(ctx context.Context) error {
			msg := message.NewMessageWithContext(ctx, id, payload)
			outboxstore.SetIdempotencyKey(msg, "", "payout-1")
			return h.Outbox.Publisher().Publish("requested", msg)
		})
	}

	first := keys.encrypt([]byte(confidential))
	second := keys.encrypt([]byte(confidential))

	// The producer may repeat a message with the same ciphertext.
	require.NoError(t, publish("1", first))
	require.NoError(t, publish("1", first))

	// Another ciphertext is a duplicate under any ID, because it has the same key.
	require.NoError(t, publish("2", second))
	require.NoError(t, publish("1", second))
	require.Len(t, h.Published("requested"), 1)

	require.NoError(t, h.Deliver("requested", message.NewMessage("1", first)))
	require.Empty(t, h.Dead())

	// For a consumer without a key, another ciphertext is a reused ID.
	require.ErrorContains(t, h.Deliver("requested", message.NewMessage("1", second)), "message_id_reused")

	dead := h.Dead()
	require.Len(t, dead, 1)
	assert.True(t, strings.HasPrefix(dead[0].Envelope.Message.UUID, "reused-"), dead[0].Envelope.Message.UUID)
}
