package storetest

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// broker is a fake publisher that records the messages that it accepts, and can be made to fail.
type broker struct {
	// fail, if not nil, is called for each message. If it returns an error, Publish returns that
	// error. It may block or panic.
	fail func(topic string, msg *message.Message) error

	mu    sync.Mutex
	taken []*message.Message
	tries int
}

func (b *broker) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		b.mu.Lock()
		b.tries++
		b.mu.Unlock()

		if b.fail != nil {
			if err := b.fail(topic, msg); err != nil {
				return err
			}
		}

		b.mu.Lock()
		b.taken = append(b.taken, msg)
		b.mu.Unlock()
	}

	return nil
}

func (b *broker) Close() error { return nil }

// ids returns the IDs of the published messages, in order.
func (b *broker) ids() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := []string{}
	for _, m := range b.taken {
		out = append(out, m.UUID)
	}
	return out
}

func (b *broker) has(id string) bool { return slices.Contains(b.ids(), id) }

// describe lists the published messages, for the failure of a wait.
func (b *broker) describe() string { return fmt.Sprintf("published: %q", b.ids()) }

// awaitPublished waits until the broker has accepted the message with the given ID.
func (b *broker) awaitPublished(t testing.TB, id string) {
	t.Helper()

	what := fmt.Sprintf("message %q to be published", id)
	testutil.Eventually(t, what, func() bool { return b.has(id) }, patiently, testutil.Showing(b.describe))
}

func (b *broker) count() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.taken)
}

func (b *broker) attempts() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tries
}
