package router_test

import (
	"context"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// tracedStore is a wrapper that overrides an exported method.
type tracedStore struct{ router.Inbox }

func (s tracedStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	return s.Inbox.TryBegin(ctx, key)
}

// genericStore is a wrapper with a type parameter, a mutex and a second embedded type.
type genericStore[T any] struct {
	router.Inbox
	sync.Mutex
}

// A22, A1: after a switch to Config.Service, a handled message is not repeated behind a wrapped store.
func TestA22_A1_ServiceWithAWrappedStore(t *testing.T) {
	for name, wrap := range map[string]func(router.Inbox) router.Inbox{
		"embedded":    func(s router.Inbox) router.Inbox { return &embeddingStore{embeddingStore{s}} },
		"TryBegin":    func(s router.Inbox) router.Inbox { return &tracedStore{s} },
		"inner layer": func(s router.Inbox) router.Inbox { return embeddingStore{tracedStore{s}} },
		"generic":     func(s router.Inbox) router.Inbox { return &genericStore[int]{Inbox: s} },
	} {
		t.Run(name, func(t *testing.T) {
			work := uow.New(uow.SQLX(openSQLite(t)), dialect.SQLite)
			runs := 0
			for _, service := range []string{"", "shop"} {
				b := newBench(t, func(c *router.Config) {
					*c = router.Config{Inbox: wrap(inboxstore.New(work)), Service: service}
				})
				in := make(chan *message.Message)
				msg := message.NewMessage("m", nil)
				b.AddConsumerHandler("h", "in", fake.Subscriber(in), func(*message.Message) error {
					runs++
					return nil
				})

				stop := testutil.Run(t, b)
				in <- msg
				testutil.Receive(t, "the message's ack", msg.Acked())
				stop()
				recordSwitch(t, work, "shop/h")
			}

			assert.Equal(t, 1, runs)
		})
	}
}
