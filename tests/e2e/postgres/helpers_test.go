package postgres_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// strictRouter returns a router with both stores, and a function that runs it until the test ends.
func strictRouter(t *testing.T, work *uow.UnitOfWork, publisher message.Publisher, logger watermill.LoggerAdapter) (r *router.Router, start func()) {
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: publisher, Strict: true,
		AcceptWarnings: []string{"database_can_lose_messages", "ordering_unknown"}, // the test servers are not durable
	}, logger)
	require.NoError(t, err)

	return r, func() { testutil.Run(t, r) }
}
