package accept

import (
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestB18_MetadataIsComparedWithoutTheEntriesAddedOnTheWay(t *testing.T) {
	const poisoned, correlation = wmmiddleware.PoisonedTopicKey, delivery.CorrelationKey

	for name, test := range map[string]struct {
		received, stored message.Metadata
		same             bool
	}{
		"equal entries":             {received: message.Metadata{"step": "a"}, stored: message.Metadata{"step": "a"}, same: true},
		"another value":             {received: message.Metadata{"step": "a"}, stored: message.Metadata{"step": "b"}},
		"an added correlation ID":   {stored: message.Metadata{correlation: "a"}, same: true},
		"another correlation ID":    {received: message.Metadata{correlation: "a"}, stored: message.Metadata{correlation: "b"}},
		"an entry without a poison": {received: message.Metadata{"reason_poisoned": "a"}},
		"a received dead letter":    {received: message.Metadata{poisoned: "a", correlation: "a", "_watermill_x": "a", "amqp.x": "a"}, same: true},
		"a stored dead letter":      {stored: message.Metadata{poisoned: "a"}, same: true},
		"a changed dead letter":     {received: message.Metadata{poisoned: "a", "step": "a"}},
	} {
		same := hasSameMetadata(&message.Message{Metadata: test.received}, &message.Message{Metadata: test.stored})

		assert.Equal(t, test.same, same, name)
	}
}

func TestB11_ConflictLetterHoldsACopyOfTheWholeEnvelope(t *testing.T) {
	e := outboxstore.Envelope{
		Message:        message.NewMessage("m", []byte("payment")),
		Tenant:         "acme",
		IdempotencyKey: "key",
		OrderingKey:    "k",
		ContentType:    "text/plain",
		Source:         "shop",
		OccurredAt:     time.Unix(1, 0),
	}
	e.Message.Metadata.Set("currency", "EUR")
	digest := knownid.Digest("m", e.Message.Payload, e.Message.Metadata)

	letter := NewConflictLetter("billing", e, errors.New("the ID is taken"))
	clear(e.Message.Payload)
	clear(e.Message.Metadata)

	require.Equal(t, inbox.Dead{
		Consumer:       "billing",
		MessageID:      identity.ReusedID(inbox.Key{Consumer: "billing", MessageID: "m", Tenant: "acme", IdempotencyKey: "key", Digest: digest}),
		Tenant:         "acme",
		IdempotencyKey: "key",
		Topic:          "billing",
		Payload:        []byte("payment"),
		Metadata:       map[string]string{"currency": "EUR"},
		Error:          `message "m": the ID is taken`,
		Attempts:       1,
	}, letter.Dead)
	require.Equal(t, delivery.Details{
		UUID:          "m",
		ConflictsWith: "m",
		Digest:        digest,
		OrderingKey:   "k",
		ContentType:   "text/plain",
		Source:        "shop",
		OccurredAt:    time.Unix(1, 0),
		NoHook:        true,
	}, letter.Details)
}
