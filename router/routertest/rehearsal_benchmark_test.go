package routertest_test

import (
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// BenchmarkRehearsal measures a delivery whose handler updates one row of a table with three columns.
func BenchmarkRehearsal(b *testing.B) {
	for _, rehearsed := range []bool{false, true} {
		for _, rows := range []int{100, 10_000} {
			b.Run(fmt.Sprintf("rehearsed=%t/rows=%d", rehearsed, rows), func(b *testing.B) {
				h := routertest.New(b)
				if rehearsed {
					h.Rehearse()
				}

				_, err := h.DB.Exec(`CREATE TABLE accounts (id integer PRIMARY KEY, owner text, cents integer)`)
				require.NoError(b, err)
				_, err = h.DB.Exec(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < $1)
					INSERT INTO accounts SELECT i, 'customer-' || i, 0 FROM n`, rows)
				require.NoError(b, err)

				db := uow.Ambient(h.Work)
				defer db.Close()

				h.Router.AddConsumerHandler("billing", "orders", h.Subscriber, func(m *message.Message) error {
					_, err := db.ExecContext(m.Context(), `UPDATE accounts SET cents = cents + 1 WHERE id = 1`)
					return err
				})
				require.NoError(b, h.Advance(0))

				for b.Loop() {
					require.NoError(b, h.Deliver("orders", newOrder(watermill.NewUUID())))
				}
			})
		}
	}
}
