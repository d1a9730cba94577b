package failure

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestCanceledLookupLogsNoError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err := RetryLookup(ctx, nil, func(err error) { t.Errorf("logged: %v", err) }, ctx.Err)

	require.ErrorIs(t, err, inbox.ErrInterrupted)
}
