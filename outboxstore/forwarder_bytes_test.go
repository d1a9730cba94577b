package outboxstore_test

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The fake clock never advances here, so a forwarder that sleeps between claims fails the test.
func TestC3_ForwarderHoldsLimitedBytes(t *testing.T) {
	for name, c := range map[string]struct {
		batchBytes      int64
		payloads        []int
		leased, pending int64
	}{
		"default":                {0, slices.Repeat([]int{1 << 20}, 40), 32, 8},
		"configured":             {1000, slices.Repeat([]int{400}, 40), 6, 34},
		"all oversized":          {1000, slices.Repeat([]int{5000}, 10), 2, 8},
		"one oversized and slow": {1000, []int{5000, 0, 0, 0, 0, 0}, 6, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := outboxstore.NewMemory(uow.NewMemory())
				gate := make(chan struct{})
				publisher := &fake.Publisher{Before: func(msg *message.Message) error {
					if len(msg.Payload) > 0 {
						<-gate
					}
					return nil
				}}

				for i, size := range c.payloads {
					_, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "files", Message: message.NewMessage(strconv.Itoa(i), make([]byte, size))})
					require.NoError(t, err)
				}

				f, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{BatchBytes: c.batchBytes, Workers: 1, Poll: time.Hour})
				require.NoError(t, err)
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- f.Run(ctx) }()

				expect := func(leased, pending int64) {
					synctest.Wait()
					stats, err := store.Stats(ctx)
					require.NoError(t, err)
					assert.Equal(t, leased, stats.Leased, "leased")
					assert.Equal(t, pending, stats.Pending, "pending")
				}

				expect(c.leased, c.pending)
				close(gate)
				expect(0, 0)
				stop()
				require.NoError(t, <-done)
			})
		})
	}
}

func TestD4_NegativeBatchBytesIsRejected(t *testing.T) {
	_, err := outboxstore.NewForwarder(outboxstore.NewMemory(uow.NewMemory()), &fake.Publisher{}, outboxstore.ForwarderConfig{BatchBytes: -1})
	require.ErrorContains(t, err, "ForwarderConfig.BatchBytes must not be negative, got -1; use 0 for the default")
}
