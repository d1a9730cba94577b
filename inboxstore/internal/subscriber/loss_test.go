package subscriber_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/subscriber"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestEndedLeaseIsLostUnlessItsEndIsExpected(t *testing.T) {
	const lease = time.Minute
	for name, test := range map[string]struct {
		cancel, fail, expire bool
		lostNow, lostLater   bool
	}{
		"taken over":            {lostNow: true, lostLater: true},
		"canceled":              {cancel: true},
		"canceled after expiry": {cancel: true, expire: true, lostNow: true, lostLater: true},
		"failed":                {fail: true, lostLater: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := inboxstore.New(testdb.New(t).Work)
				ctx := t.Context()
				_, err := store.AcceptOwn(ctx, inboxstore.Envelope{
					Consumer: "billing",
					Message:  message.NewMessage("m1", nil),
				})
				require.NoError(t, err)

				s := openAcceptedQueue(store, "billing")
				claimed, err := s.Claim(ctx, queue.ClaimRequest{Owner: "host", Limit: 1, Lease: lease})
				require.NoError(t, err)
				row := claimed[0]

				_, state := s.BeginDelivery(ctx, row)

				renew := func() error {
					return s.Renew(ctx, []queue.Lease{row.Lease}, lease)
				}
				requireLostIf := func(lost bool, err error) {
					t.Helper()
					if lost {
						require.ErrorAs(t, err, new(*queue.LostLeasesError))
					} else {
						require.NoError(t, err)
					}
				}

				for range 8 { // renewals postpone the expiry
					time.Sleep(lease / 4)
					require.NoError(t, renew())
				}

				if test.expire {
					time.Sleep(lease)
				}
				if test.fail {
					state.Conclude(delivery.Failed, subscriber.ErrNacked)
				}

				if test.cancel {
					_, err = store.Cancel(ctx, "billing", "m1")
				} else {
					err = s.Source.Release(ctx, []queue.Release{{Lease: row.Lease}})
				}
				require.NoError(t, err)

				requireLostIf(test.lostNow, renew())
				time.Sleep(lease)
				requireLostIf(test.lostLater, renew())
			})
		})
	}
}
