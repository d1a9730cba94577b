package amqp_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func strictRouter(t *testing.T, accepted ...string) *router.Router {
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(testdb.New(t).Work), Strict: true, AcceptWarnings: accepted,
		Accepted: inboxstore.SubscriberConfig{Poll: 10 * time.Millisecond}, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}},
	}, nil)
	require.NoError(t, err)
	return r
}
