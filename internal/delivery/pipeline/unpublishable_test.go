package pipeline

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func TestUnpublishableLimitsItsMemory(t *testing.T) {
	u := NewUnpublishable()
	for i := range maxUnpublishable + 10 {
		d := &delivery.Delivery{Original: delivery.Snapshot{UUID: strconv.Itoa(i)}}
		u.rememberCommitted(d)
		require.True(t, u.hasCommitted(d))
	}
	require.Equal(t, maxUnpublishable, u.committed.Len())
}
