package inboxstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
)

// The public constants have literal values, so that their documentation shows them.
func TestPublicLimitsAreTheEnforcedOnes(t *testing.T) {
	require.Equal(t, dedup.MaxBatch, MaxBatch)
	require.Equal(t, record.MaxErrorLength, MaxErrorLength)
}
