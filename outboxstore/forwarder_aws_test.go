package outboxstore_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	amazonsqs "github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-amazonsqs/sqs"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-aws/sns"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-aws/sqs"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// tests/e2e/brokers checks each limit with the real publishers.
func TestUnreadableAWSPublisherIsLoggedAndChecked(t *testing.T) {
	for cause, publisher := range map[string]message.Publisher{
		"no field config.Marshaler":         &sqs.Publisher{},
		"TextMarshaler is unknown":          &sns.Publisher{},
		"GenerateSendMessageInput has type": &amazonsqs.Publisher{},
	} {
		work := testdb.New(t).Work
		log := testlog.New()
		store := outboxstore.New(work)

		f, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{Logger: log, MaxRejections: 1})
		require.NoError(t, err)
		assert.True(t, log.Has("error", "dependency_unreadable", cause), log.String())

		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			binary := message.NewMessage("binary", []byte{0xc8})
			text := message.NewMessage("text", []byte("{}"))
			return store.Stage(ctx, "orders", binary, text)
		}))
		published, err := f.RunOnce(t.Context())
		require.NoError(t, err)

		assert.Equal(t, 1, published)
		assert.True(t, log.Has("error", "binary", "the payload is not valid UTF-8"), log.String())
	}
}
