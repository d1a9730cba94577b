package subscriber_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

func TestPrintedKeyRevealsNothingOfItsClaim(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "m1"})
	accepted := openAcceptedQueue(in.Store, inboxfixture.Consumer)
	rows, err := accepted.Claim(t.Context(), queue.ClaimRequest{Owner: "host", Limit: 1, Lease: time.Minute})
	require.NoError(t, err)
	_, state := accepted.BeginDelivery(t.Context(), rows[0])
	key := state.Stored.Key

	encoded, err := json.Marshal(key)

	require.NoError(t, err)
	require.Contains(t, string(encoded), `"Claim":{}`)
	require.NotContains(t, fmt.Sprintf("%+v", key), rows[0].Lease.Receipt)
}
