package main

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// deadFromBroker stores a dead message of the consumer "billing" from the topic "orders".
func (e environment) deadFromBroker(t *testing.T, metadata map[string]string) {
	e.use(t, func(db *database.DB) {
		store := inboxstore.New(db.UnitOfWork)
		_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), delivery.Postponed{
			Key: inbox.Key{Consumer: "billing", MessageID: "m"}, UUID: "m", Topic: "orders", Metadata: metadata, Error: "unavailable",
		}, func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
		_, err = store.GiveUpAll(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
	})
}

func TestB10_B11_CLIEditKeepsBinaryMetadata(t *testing.T) {
	e := migrated(t)
	e.deadFromBroker(t, map[string]string{"schema": "\x00\xff", "obsolete": "x"})
	seq := seqs(e.json(t, "inbox", "list"))[0]
	require.NotContains(t, e.ok(t, "inbox", "show", seq), "watermill-inbox-delivered")

	e.ok(t, "inbox", "edit", seq, "--yes", "--by", "operator", "--without", "obsolete", "--metadata", "added=y")

	e.use(t, func(db *database.DB) {
		rows, err := inboxstore.New(db.UnitOfWork).ListWaiting(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, rows, 1)
		require.Equal(t, message.Metadata{"schema": "\x00\xff", "added": "y"}, rows[0].Envelope.Message.Metadata)
	})
}
