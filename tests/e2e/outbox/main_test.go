// Package outbox_test tests the outbox and its forwarder on real databases.
package outbox_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// appendEntries appends rows 0 to perKey-1 for each key, interleaving the keys.
func appendEntries(t testing.TB, store *outboxstore.Store, keys []string, perKey int) {
	t.Helper()

	var batch []outboxstore.Envelope
	for n := range perKey {
		for _, key := range keys {
			batch = append(batch, fixture.Entry(key, n))
		}
	}

	_, err := store.AppendOwn(context.Background(), batch...)
	require.NoError(t, err)
}

func orderingKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("key-%04d", i)
	}
	return keys
}

// requireOrder checks that each key's messages were first seen in the order in which they were appended. It returns the
// IDs of repeated messages.
func requireOrder(t *testing.T, sights []string, keys []string, perKey int) (repeated []string) {
	t.Helper()

	next := make(map[string]int, len(keys))
	seen := make(map[string]bool, len(sights))
	for _, id := range sights {
		if seen[id] {
			repeated = append(repeated, id)
			continue
		}

		seen[id] = true

		for i := len(id) - 1; ; i-- {
			if id[i] == '/' {
				require.Equal(t, fmt.Sprint(next[id[:i]]), id[i+1:], "of %s", id[:i])
				next[id[:i]]++
				break
			}
		}
	}

	for _, key := range keys {
		require.Equal(t, perKey, next[key], "messages of %s: lost=%d", key, perKey-next[key])
	}

	return repeated
}
