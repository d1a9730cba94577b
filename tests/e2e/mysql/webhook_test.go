//go:build extended

package mysql_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
)

func TestWebhook(t *testing.T) {
	open := ways[0].suite(t) // only the database matters here
	storetest.Webhook(t, func(t testing.TB) storetest.WebhookStore { return inboxstore.New(open(t, long)) })
}
