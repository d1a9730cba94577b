package storetest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// A canceled message's stored row can outlive its inbox row, which alone makes a redelivery a duplicate.
func findReportsADeletedInboxRow(t *testing.T, b *storedBench) {
	store := b.StoredStore.(*inboxstore.Store)
	lookup := inbox.Lookup{MessageID: "a"}
	b.accept(t, inboxEnvelope("a"))
	_, err := store.Cancel(t.Context(), consumer, "a")
	require.NoError(t, err)

	requireFound(t, store, lookup, "canceled for consumer billing (#N) at T; a redelivery is skipped")

	b.do(t, b.work.Dialect().Rewrite(`DELETE FROM inbox_messages`))

	requireFound(t, store, lookup,
		"canceled for consumer billing (#N) at T; a redelivery would be handled again, because the inbox row was deleted")
	b.requireHandled(t, inbox.Fresh, store, plainKey("a"))
}
