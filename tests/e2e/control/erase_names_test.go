//go:build extended

package control_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The statements of a page take consumers and IDs as JSON, and the erasure adds suffixes to a consumer's name.
func TestF5_ErasureTakesEveryValidName(t *testing.T) {
	ids := []string{`<zoë> & "😀" \`, "007", strings.Repeat("i", inbox.MaxID-len("key-"))}
	cases := []struct{ name, consumer string }{
		{name: "longest", consumer: strings.Repeat("c", inbox.MaxID)},
		{name: "escaped", consumer: `<zoë> & "😀"`},
	}

	onSQL(t, func(t *testing.T, s stores) {
		for _, c := range cases {
			t.Run(c.name, func(t *testing.T) {
				f := newInboxFixture(t, s)
				f.consumer = c.consumer
				f.accept("single", "", 0)
				for _, id := range ids {
					f.accept(id, "", 0)
				}

				singly, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant, MessageID: "single"})
				require.NoError(t, err)
				require.Equal(t, 1, singly.Canceled)
				require.Zero(t, f.count("inbox_failures"))

				inPage, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
				require.NoError(t, err)
				require.Equal(t, len(ids), inPage.Canceled)

				require.Zero(t, f.count("inbox_stored WHERE LENGTH(payload) > 0"))
				require.Zero(t, f.count("inbox_failures"))
			})
		}
	})
}
