package routertest_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

func TestRehearsalInterruptsTheDoOfALeasedHandler(t *testing.T) {
	onEachDatabase(t, func(s *site) {
		s.exec(`CREATE TABLE payments (cents integer)`)
		h := s.newHarness()

		payments := func() (n int) {
			require.NoError(s.T, s.pool.QueryRow(`SELECT count(*) FROM payments`).Scan(&n))
			return n
		}
		recordPayment := func(m *message.Message) error {
			return h.Work.Do(m.Context(), func(ctx context.Context) error {
				return s.inTransaction(h, message.NewMessageWithContext(ctx, m.UUID, nil), `INSERT INTO payments VALUES (1)`)
			})
		}

		calls := 0
		s.deliverTo(h, "checks_the_table", leasedMode, func(m *message.Message) error {
			if payments() > 0 {
				return nil
			}
			calls++
			return recordPayment(m)
		})
		require.Equal(s.T, 2, calls)
		require.Equal(s.T, 1, payments())
		s.requireFindings()

		charged := false
		s.deliverTo(h, "checks_its_memory", leasedMode, func(m *message.Message) error {
			if charged {
				return nil
			}
			charged = true
			return recordPayment(m)
		})
		s.requireFindings("omits the write to the table payments, which was rolled back in the work.Do")
	})
}
