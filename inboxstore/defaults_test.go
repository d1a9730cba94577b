package inboxstore

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The documented defaults match the code.
func TestDocumentedDefaults(t *testing.T) {
	var webhook WebhookConfig
	_ = webhook.setDefaultsAndValidate() // the error only lists required fields
	var delivery SubscriberConfig
	delivery.setDefaults()

	known := testutil.Defaults{
		"HandleTimeout": testutil.FormatDefault(delivery.HandleTimeout),
		"LockWait":      testutil.FormatDefault(New(testdb.New(t).Work).lockWait),
		"MaxBody":       testutil.FormatBytes(int(webhook.MaxBody)),
		"RetryAfter":    testutil.FormatDefault(webhook.RetryAfter),
	}

	known.Add("inboxstore.SubscriberConfig.HandleTimeout", delivery.HandleTimeout)
	known.Add("inboxstore.WebhookConfig.MaxBody", int(webhook.MaxBody))
	known.Add("inboxstore.WebhookConfig.RetryAfter", webhook.RetryAfter)
	known.Add("router.Config.Accepted.HandleTimeout", delivery.HandleTimeout)
	known.Add("router.Config.Accepted.Workers", delivery.Workers)
	known["inboxstore.LockWait"] = known["LockWait"]

	known.CompareReference(t, 4)
	known.CompareText(t, "*.md")
}

func TestDocumentedBounds(t *testing.T) {
	page, err := os.ReadFile("../docs/production.md")
	require.NoError(t, err)

	for _, row := range []string{
		"| message ID, consumer, tenant, idempotency key, ordering key, topic | " +
			testutil.FormatBytes(inbox.MaxID) + " |",
		"| payload of an outgoing or accepted message | " + testutil.FormatBytes(New(testdb.New(t).Work).maxPayload) + ",",
		"| metadata of such a message | " + testutil.FormatBytes(outboxstore.MaxMetadata) + " |",
		"| error that is kept with a message | " + testutil.FormatBytes(MaxErrorLength) + " |",
	} {
		require.Contains(t, string(page), row)
	}
}
