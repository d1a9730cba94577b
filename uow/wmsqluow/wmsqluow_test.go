package wmsqluow_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A16: a delivery from another transport has no transaction to join. Only a real watermill-sql subscriber can
// supply a transaction, so that case is tested in tests/e2e/inbox.
func TestA16_ContextOfAnotherTransport(t *testing.T) {
	_, ok := wmsqluow.Joiner(t.Context())
	require.False(t, ok)
}
