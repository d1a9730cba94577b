//go:build extended

package inbox_test

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// payloadTracker is a broker that does not retain messages. It tracks payloads with weak pointers.
type payloadTracker struct {
	fake.Subscription
	finished atomic.Int64 // messages that were published, or processed without output

	mu       sync.Mutex
	payloads []weak.Pointer[byte]
}

func (p *payloadTracker) track(payload []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.payloads = append(p.payloads, weak.Make(&payload[0]))
}

func (p *payloadTracker) message(id string) *message.Message {
	msg := message.NewMessage(id, make([]byte, 200))
	p.track(msg.Payload)
	return msg
}

func (p *payloadTracker) retained() int {
	runtime.GC()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.payloads = slices.DeleteFunc(p.payloads, func(w weak.Pointer[byte]) bool { return w.Value() == nil })
	return len(p.payloads)
}

func (p *payloadTracker) Publish(_ string, msgs ...*message.Message) error {
	for _, msg := range msgs {
		p.track(msg.Payload)
		p.finished.Add(1)
	}
	return nil
}

func (*payloadTracker) InOrder() bool { return false }

func TestIdleRouterHoldsNoPayloads(t *testing.T) {
	const messages = 30
	for i, driver := range []fixture.Driver{fixture.PQPrepared, fixture.PgxNative, fixture.PgxStdlib} {
		for n, c := range []struct {
			name                        string
			batch                       int
			stored, fails, dies, silent bool
		}{
			{name: "shared transactions", batch: 20},
			{name: "no output", silent: true},
			{name: "retries after shared transactions", batch: 20, fails: true},
			{name: "dead messages", fails: true, dies: true},
			{name: "stored backlog", stored: true},
		} {
			if n%3 != i && os.Getenv("WATERMILL_INBOX_FULL") == "" { // each driver gets some of the cases
				continue
			}

			t.Run(driver.Name+"/"+c.name, func(t *testing.T) {
				t.Parallel()

				_, dsn := fixture.OpenPostgresDSN(t)
				pool := driver.Open(t, dsn, 4)
				broker := &payloadTracker{Subscription: make(fake.Subscription)}
				store := inboxstore.New(pool.Work)
				r, err := router.New(router.Config{
					Inbox: store, Outbox: outboxstore.New(pool.Work), Publisher: broker, EnableInbox: router.On,
					Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}, MaxAttempts: 2},
				}, nil)
				require.NoError(t, err)

				r.AddHandler("billing", "orders", router.Configure(broker, router.SubscriberConfig{Batch: c.batch}), "events", nil,
					func(msg *message.Message) ([]*message.Message, error) {
						d := delivery.FromContext(msg.Context())
						broker.track(msg.Payload)
						broker.track(d.Original.Payload)

						if err := pool.Effect(msg.Context(), "billing", msg.UUID); err != nil {
							return nil, err
						}

						if c.dies || (c.fails && !d.IsRetry()) {
							return nil, fixture.ErrPlanned
						}
						if c.silent {
							return nil, uow.AfterCommit(msg.Context(), func() { broker.finished.Add(1) })
						}

						return message.Messages{broker.message("out-" + msg.UUID)}, nil
					})

				for i := 0; c.stored && i < messages; i++ {
					_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: broker.message(fmt.Sprint(i))})
					require.NoError(t, err)
				}

				stop := testutil.Run(t, r)
				defer stop()

				for i := 0; !c.stored && i < messages; i++ {
					broker.Subscription <- broker.message(fmt.Sprint(i))
				}

				testutil.EventuallyNoError(t, "every message to be finished or dead", func() error {
					counts, err := store.Stored(t.Context(), "billing")
					if err != nil {
						return err
					}
					if finished := broker.finished.Load(); counts.Dead+finished != messages {
						return fmt.Errorf("%d finished and %d dead, want %d in total", finished, counts.Dead, messages)
					}
					return nil
				})

				testutil.EventuallyEqual(t, "the release of every payload", 0, broker.retained, testutil.Every(200*time.Millisecond))
			})
		}
	}
}
