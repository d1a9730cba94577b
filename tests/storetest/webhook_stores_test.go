package storetest_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestWebhook(t *testing.T) {
	for _, d := range databases {
		if d.name != "sqlite" && d.name != "pgx least privileges" {
			continue // only the database matters here
		}

		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			open := d.prepare(t)
			storetest.Webhook(t, func(t testing.TB) storetest.WebhookStore { return inboxstore.New(open(t)) })
		})
	}

	t.Run("memory", func(t *testing.T) {
		storetest.Webhook(t, func(testing.TB) storetest.WebhookStore { return inboxstore.NewMemory(uow.NewMemory()) })
	})
}
