package amqpv3_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// lookedInto counts the inbox lookups that precede a transaction.
type lookedInto struct {
	storeapi.Inbox
	looks *atomic.Int32
}

func (l lookedInto) Seen(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error) {
	l.looks.Add(1)
	return l.Inbox.Seen(ctx, key, firsts)
}

// A4: the router looks up only the messages that the v3 subscriber marks as redelivered.
func TestA4_SubscriberOfV3OnTheRouter(t *testing.T) {
	url := servicetest.AMQPURL(t)
	topic := "v3_" + strings.ToLower(watermill.NewULID())
	cfg := v3.NewDurableQueueConfig(url)
	theirs, ours := sides(t, cfg)
	remove(t, url, []string{topic}, nil)
	var looks, runs atomic.Int32
	work := testdb.New(t).Work
	inner := inboxstore.New(work)
	store := inboxtest.WithProtocol(inner, lookedInto{Inbox: storeapi.InboxOf(inner), looks: &looks})
	r, err := router.New(router.Config{
		UnitOfWork: work, Inbox: store, Retry: router.Retry{Tries: 1, MaxAttempts: 5, Pauses: []time.Duration{}}, // a failed delivery goes back to the broker
	}, nil)
	require.NoError(t, err)

	handled := make(chan *message.Message)
	r.AddConsumerHandler("billing", topic, theirs.subscriber, func(msg *message.Message) error {
		if runs.Add(1) == 1 {
			return errors.New("planned")
		}
		handled <- msg
		return nil
	})

	stop := testutil.Run(t, r)
	require.NoError(t, ours.Publish(topic, message.NewMessage("again", nil)))
	require.Equal(t, "again", testutil.Receive(t, "the redelivery", handled, testutil.Within(wait)).UUID)

	require.NoError(t, ours.Publish(topic, message.NewMessage("first", nil)))
	require.Equal(t, "first", testutil.Receive(t, "the second message", handled, testutil.Within(wait)).UUID)
	require.EqualValues(t, 1, looks.Load())

	stop()
}
