package routertest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	errDown = errors.New("down")
	oneTry  = router.Config{Retry: router.Retry{Tries: 1}}
)

func msg(id string) *message.Message { return message.NewMessage(id, []byte(id)) }

func ids(messages []*message.Message) (ids []string) {
	for _, m := range messages {
		ids = append(ids, m.UUID)
	}
	return ids
}

// recorder is a handler that records its runs, and fails for the message ID in failing. It has no
// mutex, so the race detector checks that the harness orders the handlers and the test.
type recorder struct {
	runs    []string
	failing string
}

func (r *recorder) handle(m *message.Message) error {
	r.runs = append(r.runs, m.UUID)
	if m.UUID == r.failing {
		return errDown
	}
	return nil
}

func publish(ctx context.Context, h *routertest.Harness, topic, id string, delay time.Duration) error {
	m := message.NewMessageWithContext(ctx, id, []byte(id))
	if delay != 0 {
		outboxstore.SetDueAt(m, time.Now().Add(delay))
	}
	return h.Outbox.Publisher().Publish(topic, m)
}

func commit(t testing.TB, h *routertest.Harness, topic, id string, delay time.Duration) {
	t.Helper()
	require.NoError(t, h.Work.Do(t.Context(), func(ctx context.Context) error { return publish(ctx, h, topic, id, delay) }))
}

// fakeT records what a harness reports.
type fakeT struct {
	testing.TB
	mu       sync.Mutex
	fatal    string
	log      []string
	cleanups []func()
}

func (f *fakeT) Cleanup(fn func())                 { f.cleanups = append(f.cleanups, fn) }
func (f *fakeT) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }
func (f *fakeT) Logf(format string, args ...any)   { f.Log(fmt.Sprintf(format, args...)) }

func (f *fakeT) Fatal(args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fatal += fmt.Sprint(args...)
	runtime.Goexit()
}

func (f *fakeT) Failed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fatal != ""
}

func (f *fakeT) Log(args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, fmt.Sprint(args...))
}

func (f *fakeT) logged() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.log, "\n")
}

// runFake runs test and its cleanup on a fakeT.
func runFake(t *testing.T, test func(testing.TB)) *fakeT {
	f := &fakeT{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		test(f)
	}()

	<-done
	for _, cleanup := range slices.Backward(f.cleanups) {
		cleanup()
	}

	return f
}
