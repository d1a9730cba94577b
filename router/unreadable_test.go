package router_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// subscribeUnreadable delivers one message that the subscriber's marshaler cannot read.
func subscribeUnreadable(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return fake.Prefetched(undecoded(ctx, "m", "?")).Subscribe(ctx, topic)
}

// A11: the dead letter of an unreadable message reaches its consumer, even through an in-process broker that
// preserves contexts.
func TestA11_UnreadableMessageAsDeadLetter(t *testing.T) {
	letters := gochannel.NewGoChannel(gochannel.Config{PreserveContext: true, Persistent: true}, nil)
	work := testdb.New(t).Work
	r, err := router.New(router.Config{
		UnitOfWork: work,
		Inbox:      inboxstore.New(work),
		DeadLetter: router.DeadLetter{Publisher: letters, Topic: "letters"},
	}, nil)
	require.NoError(t, err)

	read := make(chan string, 1)
	r.AddConsumerHandler("h", "t", fake.SubscriberFunc(subscribeUnreadable), func(*message.Message) error {
		return errors.New("never called")
	})
	r.AddConsumerHandler("reader", "letters", letters, func(msg *message.Message) error {
		read <- msg.UUID + string(msg.Payload)
		return nil
	})

	testutil.Run(t, r)
	require.Equal(t, "m?", testutil.Receive(t, "the dead letter", read, testutil.Within(30*time.Second)))
}
