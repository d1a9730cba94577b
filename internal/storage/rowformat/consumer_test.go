package rowformat_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

type settings = rowformat.Naming

func TestB12_ConsumerNameIsResolved(t *testing.T) {
	for _, c := range []struct {
		settings
		name, former string
	}{
		{settings{Handler: "billing"}, "billing", ""},
		{settings{Handler: "billing", Explicit: "own"}, "own", ""},
		{settings{Service: "shop"}, "", ""},
		{settings{Service: "shop", Explicit: "own"}, "own", ""},
		{settings{Service: "shop", Handler: "billing"}, "shop/billing", "billing"},
		{settings{Service: "shop", Handler: "billing", NewService: true}, "shop/billing", ""},
		{settings{Service: "shop", Handler: "billing", Explicit: "own"}, "own", ""},
		{settings{Service: "shop", Handler: "billing", Explicit: "billing"}, "billing", "shop/billing"},
	} {
		name, former := rowformat.ResolveConsumer(c.settings)
		require.Equal(t, []string{c.name, c.former}, []string{name, former}, "%+v", c.settings)
	}
}

func TestB12_ConsumerNamesOfAService(t *testing.T) {
	for s, want := range map[settings][]string{
		{}:                                  {"billing"},
		{Service: "shop"}:                   {"billing", "shop/billing"},
		{Service: "shop", NewService: true}: {"shop/billing"},
	} {
		for _, name := range []string{"billing", "shop/billing", "shopping/billing"} {
			require.Equal(t, slices.Contains(want, name), rowformat.MayBelongTo(name, s), "%s in %+v", name, s)
		}
	}
}

func TestD6_ConsumerNameFaults(t *testing.T) {
	require.Empty(t, rowformat.ConsumerProblem(strings.Repeat("n", inbox.MaxID)))
	for _, name := range []string{"", "a\x00", "\xff", strings.Repeat("n", inbox.MaxID+1)} {
		require.NotEmpty(t, rowformat.ConsumerProblem(name), "%q", name)
	}
}
