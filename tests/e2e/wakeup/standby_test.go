//go:build extended

package wakeup_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestC14_FewReplicasClaimAfterANotification(t *testing.T) {
	const replicas, messages = 12, 40
	dsn := premigrated.PostgresDSN(t)
	db := openAdmin(t, dsn)

	var begun atomic.Int64
	seen := make(chan *message.Message, messages)
	for range replicas {
		pool := uow.SQL(open(t, "postgres", dsn))
		work := uow.New(counting{pool, &begun}, dialect.Postgres).WithNotifications(pool)
		subscriber, err := inboxstore.NewSubscriber(inboxstore.New(work), inboxstore.SubscriberConfig{Poll: never})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, subscriber.Close()) })

		delivered, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)

		go func() {
			for msg := range delivered {
				msg.Ack()
				seen <- msg
			}
		}()
	}

	awaitListeners(t, db, replicas)
	p := newProducer(t, uow.New(uow.SQL(db), dialect.Postgres))
	exchange := func(prefix string, n int) {
		for i := range n {
			p.accept(envelope(prefix+strconv.Itoa(i), ""))
			testutil.Receive(t, "a replica to wake up", seen)
		}
	}

	exchange("warm-up ", 10)
	before := begun.Load()
	start := time.Now()
	exchange("counted ", messages)

	// Each message needs a start and a completion. A replica on standby claims once per second at most.
	limit := messages*(2+replicas/2) + replicas*int64(time.Since(start)/time.Second)
	t.Log(begun.Load()-before, "transactions in", time.Since(start))
	require.Less(t, begun.Load()-before, limit)
}
