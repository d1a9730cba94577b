package attempts

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// B6: the backoff after a nack grows even if more messages recur than the process can remember.
func TestB6_MostNackCountsSurviveAboveTheLimit(t *testing.T) {
	a := New(inboxstore.New(testdb.New(t).Work), Config{})
	remembered := 0
	const messages = bounded.DefaultLimit + 10

	for i := range 2 * messages {
		key := inbox.Key{MessageID: strconv.Itoa(i % messages)}
		remembered += a.nackCounts.get(key)
		a.nackCounts.set(key, 1)
	}

	require.Greater(t, remembered, messages/2)
}
