package router

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

func TestRemedyDoesNotHarmWhatAlreadyRuns(t *testing.T) {
	for name, test := range map[string]struct {
		problem        registry.Problem
		isExplicit     bool
		want, unwanted string
	}{
		"jobs wait under both names": {
			problem: registry.Problem{Kind: registry.RenamedWithWaiting, Consumer: "pay"},
			want:    `a second time, under another name and with jobs.Config{Consumer: "pay"}`, unwanted: "use that consumer",
		},
		"a shared name in a router that has run": {
			problem: registry.Problem{Kind: registry.OtherProgram, Consumer: "shop/pay", RouterHasRun: true},
			want:    "If not, rename it", unwanted: "NewService",
		},
		"a shared name in a service with the program's name": {
			problem: registry.Problem{Kind: registry.OtherProgram, Consumer: "shop/pay"},
			want:    `Service: "shop-2"`, unwanted: "rename it",
		},
		"an unprefixed name in a router that has run": {
			problem: registry.Problem{Kind: registry.ServiceChanged, Consumer: "pay", RouterHasRun: true},
			want:    `If not, confirm its new consumer with jobs.Config{Consumer: "shop/pay"}`, unwanted: "NewService",
		},
		"an explicit name": {
			problem: registry.Problem{Kind: registry.ServiceChanged, Consumer: "pay"}, isExplicit: true,
			want: "If not, accept this event", unwanted: "NewService",
		},
	} {
		t.Run(name, func(t *testing.T) {
			own := registry.Handler{Registration: registry.NewRouter("example.com/shop", "").Registration("shop/pay", "shop/pay", 0)}
			own.Details = registry.NewDetails("shop/pay", test.isExplicit, nil, registry.NewJob("main.Payout", nil))

			got := consumerAdvice{own: own, problem: test.problem, service: "shop"}.remedy()

			require.Contains(t, got, test.want)
			require.NotContains(t, got, test.unwanted)
		})
	}
}
