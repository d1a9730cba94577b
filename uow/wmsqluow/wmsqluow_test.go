package wmsqluow_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A16: a delivery of another transport carries nothing to join. What one of watermill-sql carries is
// only to be had from its subscriber: see tests/e2e/inbox.
func TestA16_ContextOfAnotherTransport(t *testing.T) {
	_, ok := wmsqluow.Joiner(t.Context())
	require.False(t, ok)
}
