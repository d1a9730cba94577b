//go:build extended

package allocations_test

import (
	"context"
	"crypto/rand"
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Adding a 1 MiB message through pgx allocates at most 4 times its size, including the driver's
// buffers.
func TestLargePayloadIsEncodedOnce(t *testing.T) {
	payload := make([]byte, 1<<20)
	_, _ = rand.Read(payload)

	_, dsn := fixture.OpenPostgresDSN(t)
	for name, add := range producers(t, fixture.PgxNative.Open(t, dsn, 4).Work) {
		for _, n := range []int{1, 2} {
			if bytes := leastAllocated(2, func() { add(events(n, payload)) }); bytes > uint64(4*n*len(payload)) {
				t.Errorf("%s: %d messages of 1 MiB allocated %.2f MiB", name, n, float64(bytes)/(1<<20))
			}
		}
	}
}

// leastAllocated returns the fewest bytes that one of several calls allocates, which excludes one-time work.
func leastAllocated(calls int, fn func()) uint64 {
	bytes := uint64(math.MaxUint64)
	for range calls {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		fn()
		runtime.ReadMemStats(&after)
		bytes = min(bytes, after.TotalAlloc-before.TotalAlloc)
	}

	return bytes
}

// events returns n messages with an ordering key, an idempotency key, a delay and large metadata.
func events(n int, payload []byte) message.Messages {
	all := make(message.Messages, n)
	for i := range all {
		all[i] = message.NewMessageWithContext(delay.WithContext(context.Background(), delay.For(time.Hour)), watermill.NewULID(), payload)
		all[i].Metadata.Set("padding", padding)
		outboxstore.SetDetails(all[i], outboxstore.Envelope{OrderingKey: "key", IdempotencyKey: all[i].UUID})
	}
	return all
}

// padding exceeds the spare capacity of a large buffer. A driver that writes it after the payload
// must grow its buffer.
var padding = func() (text string) {
	for len(text) < 9<<10 {
		text += rand.Text()
	}
	return text
}()

// producers returns functions that add messages to the outbox in different ways, by name.
func producers(t *testing.T, work *uow.UnitOfWork) map[string]func(message.Messages) {
	backend.Of(work).Forwards() // enables the output buffer of shared transactions
	outbox := outboxstore.New(work)
	publish := func(ctx context.Context, messages message.Messages) error {
		for _, msg := range messages {
			msg.SetContext(uowapi.Attach(msg.Context(), ctx))
		}
		return outbox.Publisher().Publish("out", messages...)
	}

	ways := map[string]func(message.Messages){
		"Append": func(messages message.Messages) {
			var envelopes []outboxstore.Envelope
			for _, msg := range messages {
				envelopes = append(envelopes, outboxstore.FromMessage("out", msg))
			}
			_, err := outbox.AppendOwn(t.Context(), envelopes...)
			require.NoError(t, err)
		},
		"Publish": func(messages message.Messages) {
			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error { return publish(ctx, messages) }))
		},
	}

	r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox, EnableAccepted: router.Off}, watermill.NopLogger{})
	require.NoError(t, err)

	output := make(chan message.Messages, 1)
	returns := func(*message.Message) ([]*message.Message, error) { return <-output, nil }
	publishes := func(msg *message.Message) ([]*message.Message, error) { return nil, publish(msg.Context(), <-output) }
	for name, h := range map[string]struct {
		handle message.HandlerFunc
		batch  int
	}{"returned": {returns, 0}, "published": {publishes, 0}, "returned with Batch": {returns, 10}, "published with Batch": {publishes, 10}} {
		in := make(fake.Subscription)
		r.AddHandler(name, "in", router.Configure(in, router.SubscriberConfig{Batch: h.batch}), "out", nil, h.handle)

		ways[name] = func(messages message.Messages) {
			msg := message.NewMessage(watermill.NewULID(), nil)
			output <- messages
			in <- msg
			testutil.Receive(t, "the ack of "+name, msg.Acked())
		}
	}

	testutil.Run(t, r)

	return ways
}
