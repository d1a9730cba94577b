package outboxstore_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Store behavior is tested in tests/storetest. The tests here need no database server.

// C1: publishing a message without the context of Do returns an error that names the fix.
func TestC1_MessageWithoutItsContext(t *testing.T) {
	work := testdb.New(t).Work
	err := work.Do(t.Context(), func(context.Context) error {
		return outboxstore.New(work).Publisher().Publish("orders", message.NewMessage("a", nil))
	})

	require.ErrorIs(t, err, uow.ErrNoTransaction)
	require.ErrorContains(t, err, "message.NewMessageWithContext")
}

func TestD4_FaultsAreReportedBeforeAnythingIsOpened(t *testing.T) {
	store := outboxstore.New(testdb.New(t).Work, outboxstore.MaxPayload(0), outboxstore.LockWait(0))
	require.ErrorContains(t, store.Validate(), "MaxPayload must be between 1 and 268435456 bytes (256 MiB), got 0")
	require.ErrorContains(t, store.Validate(), "LockWait must be at least 1ms, got 0s")
	require.NotContains(t, store.Validate().Error(), "%!")

	require.Error(t, outboxstore.New(nil).Validate())
}

func TestForwarderConfigReportsEveryFault(t *testing.T) {
	_, err := outboxstore.NewForwarder(nil, nil, outboxstore.ForwarderConfig{
		Batch:          -1,
		Workers:        -1,
		Poll:           -1,
		Lease:          1,
		PublishTimeout: -1,
		DrainTimeout:   -1,
		MaxRejections:  -1,
		MinRetry:       -1,
		MaxPause:       -1,
		Owner:          "\xff",
	})

	for _, part := range []string{
		"Batch", "Workers", "Poll", "Lease", "PublishTimeout", "DrainTimeout", "MaxRejections", "MinRetry", "MaxPause",
		"Owner", "source is nil", "publisher is nil",
	} {
		assert.ErrorContains(t, err, part)
	}
	require.NotContains(t, err.Error(), "PerKey", "its default comes from Batch")
}
