package outboxstore_test

import (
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
)

// The fake clock advances only after the last claim, so a forwarder that sleeps between claims fails the test.
func TestC3_ForwarderHoldsLimitedBytes(t *testing.T) {
	for name, c := range map[string]struct {
		batchBytes      int64
		payloads        []int // sizes in bytes
		leased, pending int64
	}{
		"default": {payloads: slices.Repeat([]int{1 << 20}, 40), leased: 32, pending: 8},
		"configured": {
			batchBytes: 1000,
			payloads:   slices.Repeat([]int{400}, 40),
			leased:     6,
			pending:    34,
		},
		"all oversized": {
			batchBytes: 1000,
			payloads:   slices.Repeat([]int{5000}, 10),
			leased:     2,
			pending:    8,
		},
		"one oversized and slow": {batchBytes: 1000, payloads: []int{5000, 0, 0, 0, 0, 0}, leased: 6, pending: 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := newStore(t)
				gate := make(chan struct{})
				publisher := &fake.Publisher{Before: func(msg *message.Message) error {
					if len(msg.Payload) > 0 {
						<-gate
					}
					return nil
				}}

				for i, size := range c.payloads {
					msg := message.NewMessage(strconv.Itoa(i), make([]byte, size))
					_, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "files", Message: msg})
					require.NoError(t, err)
				}

				f, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{
					BatchBytes: c.batchBytes,
					Workers:    1,
					Poll:       time.Hour,
				})
				require.NoError(t, err)
				defer runForwarder(t, f)()

				statsWhenIdle := func() outboxstore.Stats {
					synctest.Wait()
					stats, err := store.Stats(t.Context())
					require.NoError(t, err)
					return stats
				}

				whileBlocked := statsWhenIdle()
				close(gate)
				afterClaims := statsWhenIdle()
				time.Sleep(time.Second) // the last results wait for others to share their write
				atEnd := statsWhenIdle()

				assert.Equal(t, c.leased, whileBlocked.Leased, "leased")
				assert.Equal(t, c.pending, whileBlocked.Pending, "pending")
				assert.Zero(t, afterClaims.Pending, "pending after the claims")
				assert.Zero(t, atEnd.Leased, "leased at the end")
				assert.Zero(t, atEnd.Pending, "pending at the end")
			})
		})
	}
}

func TestD4_NegativeBatchBytesIsRejected(t *testing.T) {
	store := newStore(t)

	_, err := outboxstore.NewForwarder(store, &fake.Publisher{}, outboxstore.ForwarderConfig{BatchBytes: -1})

	require.ErrorContains(t, err, "ForwarderConfig.BatchBytes must not be negative, got -1; use 0 for the default")
}
