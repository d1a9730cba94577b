package activity

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestE11_SlowSeriesOfTimeoutsIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var series timeouts
		for n := 1; n <= 5; n++ {
			series.add("billing")
			time.Sleep(time.Minute)
			require.Equal(t, n >= minTimeouts, len(series.pruneAndListConsumers()) == 1)
		}
		time.Sleep(2 * time.Minute)
		require.Empty(t, series.pruneAndListConsumers())
	})
}
