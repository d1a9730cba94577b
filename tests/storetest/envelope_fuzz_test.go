package storetest_test

import (
	"errors"
	"os"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// C2, D6: an envelope either fails with a validation error or is stored unchanged by every database. A valid envelope
// never causes a database error, which would abort the caller's transaction.
func FuzzD6_Envelope(f *testing.F) {
	f.Add("orders", "id", "tenant", "key", "lane", "traceparent", "00-ab-cd-01", []byte("{}"), int64(0))
	f.Add("it's \\ $1 ?", "\u20ac", "", "", "", `"\u0000"`, "\n\t\x7f\u2028", []byte{0, 0xff}, int64(-1))
	f.Add("t", "a\x00", "\xff", "\xed\xa0\x80", "", "\x00", "\xc1\xbe", []byte(nil), int64(1_700_000_000_123_456))
	f.Add("\U0010ffff", "\ufffe", "\ufeff", "e\u0301", "\u00e9", "", "", []byte("\\x00"), int64(1<<62))

	var stores []*outboxstore.Store
	for _, d := range databases {
		if d.name == "sqlite" || (d.name == "pgx native" && os.Getenv(services.PostgresVariable) != "") {
			stores = append(stores, outboxstore.New(d.prepare(f)(f)))
		}
	}

	f.Fuzz(func(t *testing.T, topic, id, tenant, key, lane, name, text string, payload []byte, occurred int64) {
		sent := outboxstore.Envelope{
			Topic:          topic,
			Message:        message.NewMessage(id, payload),
			Tenant:         tenant,
			IdempotencyKey: key,
			OrderingKey:    lane,
			ContentType:    name,
			Source:         text,
			OccurredAt:     time.UnixMicro(occurred).UTC(),
			DueAt:          time.UnixMicro(1).UTC(),
		}
		sent.Message.Metadata.Set(name, text)

		for _, s := range stores {
			if _, err := s.AppendOwn(t.Context(), sent); err != nil {
				isValidationError := errors.Is(err, outboxstore.ErrInvalid) ||
					errors.Is(err, inbox.ErrNoMessageID) ||
					errors.Is(err, inbox.ErrInvalidMessageID)
				require.True(t, isValidationError, "%v", err)
				require.True(t, utf8.ValidString(err.Error()) && len(err.Error()) < 4096, "%q", err)
				continue
			}

			claimed, err := s.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "fuzz", Limit: 2, Lease: time.Minute})
			require.NoError(t, err)
			require.Len(t, claimed, 1)
			require.NoError(t, claimed[0].Fault)
			require.Equal(t, sent, withoutContext(claimed[0].Envelope, sent))

			_, err = s.Complete(t.Context(), []outboxstore.Lease{claimed[0].Lease}, deleteRows)
			require.NoError(t, err)
		}
	})
}

// withoutContext returns got with want's message if the two messages have the same content. Distinct Message values
// never compare equal.
func withoutContext(got, want outboxstore.Envelope) outboxstore.Envelope {
	if got.Message.Equals(want.Message) {
		got.Message = want.Message
	}
	return got
}
