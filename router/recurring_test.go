package router_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestF4_CatchUpIsRequired(t *testing.T) {
	withCatchUp := func(catchUp int) func(*router.Config) {
		return func(c *router.Config) {
			c.Recurring = []router.Recurring{{Name: "invoices", Cron: "@daily", Topic: "invoices_due", CatchUp: catchUp}}
		}
	}

	for _, invalid := range []int{0, -1, 1001} {
		_, err := router.New(prepareBench(t, withCatchUp(invalid)).cfg, nil)

		require.ErrorContains(t, err, fmt.Sprint("Recurring[0].CatchUp must be between 1 and 1000, got ", invalid))
		require.ErrorContains(t, err, "1 sends only the latest")
	}

	for _, valid := range []int{1, 1000} {
		r, err := router.New(prepareBench(t, withCatchUp(valid)).cfg, nil)

		require.NoError(t, err)
		require.NoError(t, r.Close())
	}
}
