package notify

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"
)

// server is a Driver that delivers its own notifications.
type server struct {
	payloads chan string
	err      error
	opened   atomic.Int64 // the number of connections
	stalled  atomic.Bool  // the next statement on a connection gets no answer

	mu   sync.Mutex
	sent []string
}

func newServer() (*server, *Notifier) {
	s := &server{payloads: make(chan string, 1000)}
	return s, New(Config{Driver: s, OutboxTable: "out", InboxTable: "in"})
}

func (s *server) Pool() any { return s }

func (s *server) ExecOnPool(_ context.Context, statement string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent = append(s.sent, strings.Split(statement, "'")[1])
	s.payloads <- s.sent[len(s.sent)-1]
	return s.err
}

func (s *server) Dedicated(_ context.Context, use func(Conn) error) error {
	s.opened.Add(1)

	return use(Conn{
		Exec: func(ctx context.Context, _ string) (int64, error) {
			if s.stalled.Swap(false) {
				<-ctx.Done()
			}
			return 1, ctx.Err()
		},
		Wait: func(ctx context.Context) (string, error) {
			select {
			case payload := <-s.payloads:
				return payload, nil
			case <-ctx.Done():
				return "", ctx.Err()
			}
		},
	})
}

// drain returns the payloads that were sent since the last call, once the sender is idle.
func (s *server) drain() (sent []string) {
	time.Sleep(time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	sent = s.sent
	s.sent = nil
	return sent
}

func TestC14_NotificationsAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, n := newServer()
		n.Announce(t.Context(), Outbox)
		require.Len(t, s.payloads, 1, "the first call waits for its notification")
		n.Announce(t.Context(), "shipping")
		require.Len(t, s.payloads, 2, "so does the first call for another queue")
		n.Announce(t.Context(), "shipping")
		require.Len(t, s.payloads, 2)
		s.drain()

		for range 2000 {
			n.Announce(t.Context(), "billing")
			time.Sleep(time.Millisecond)
		}
		start := time.Now()
		n.Announce(t.Context(), "last")
		require.Zero(t, time.Since(start), "no call waits after startup")
		sent := s.drain()
		require.InDelta(t, 44, len(sent), 2, "20 per second, after the shorter first pauses")
		require.Contains(t, sent[len(sent)-1], n.token("last"))

		n.AnnounceUncommitted(t.Context(), "billing")
		require.Len(t, s.drain(), uncommittedRepeats)

		var queues []string
		for i := range 2 * maxTokens {
			queues = append(queues, strconv.Itoa(i))
		}
		n.Announce(t.Context(), queues[:maxTokens]...)
		require.Less(t, len(s.drain()[0]), 8000)
		n.Announce(t.Context(), queues...)
		require.Equal(t, []string{""}, s.drain())
	})
}

// Other releases compute the same tokens.
func TestC14_TokensAreStable(t *testing.T) {
	n := New(Config{OutboxTable: "outbox_messages", InboxTable: "inbox_stored"})
	require.Equal(t, []string{"8fae165eea094a37", "66f117ba249da0c0"}, []string{n.token(Outbox), n.token("billing")})
}

func TestC14_OnlyTheAnnouncedQueueIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, n := newServer()
		local := make(chan struct{})
		var billing, shipping atomic.Int64
		watch := func(queue string, woken *atomic.Int64) func() {
			return n.Watch(t.Context(), Watcher{Queue: queue, Wake: func() { woken.Add(1) }, Poll: func() {}, Local: local, Logger: watermill.NopLogger{}})
		}
		stopBilling := watch("billing", &billing)
		stopShipping := watch("shipping", &shipping)

		n.AnnounceUnlessLocal(t.Context(), "billing", local)
		require.Empty(t, s.drain())
		n.AnnounceUnlessLocal(t.Context(), "billing", make(chan struct{}))
		require.Len(t, s.drain(), 1)
		require.Equal(t, []int64{1, 0}, []int64{billing.Load(), shipping.Load()})

		for range 500 { // as from many producers
			s.payloads <- n.token("shipping")
			time.Sleep(time.Millisecond)
		}
		s.drain()
		require.InDelta(t, 14, shipping.Load(), 2)

		stopBilling()
		stopShipping()
		n.AnnounceUnlessLocal(t.Context(), "billing", local)
		require.Len(t, s.drain(), 1)
	})
}

func TestC14_SilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, n := newServer()
		s.stalled.Store(true)
		log := watermill.NewCaptureLogger()
		var polls atomic.Int64
		defer n.Watch(t.Context(), Watcher{Queue: "billing", Wake: func() {}, Poll: func() { polls.Add(1) }, Logger: log})()
		counts := func() []int64 { return []int64{s.opened.Load(), polls.Load()} }

		for range 4 {
			time.Sleep(maxSilence / 2)
			s.payloads <- n.token("shipping")
		}
		require.Equal(t, []int64{2, 1}, counts(), "only the stalled connection was replaced")

		time.Sleep(maxSilence + time.Second)
		require.Equal(t, []int64{3, 2}, counts())
		require.Len(t, log.Captured()[watermill.InfoLogLevel], 2, "only the stall and its end are logged")

		s.payloads <- ""
		synctest.Wait()
		require.Equal(t, []int64{3, 3}, counts(), "the new connection receives a notification for all queues")
	})
}

type stateError string

func (e stateError) Error() string    { return string(e) }
func (e stateError) SQLState() string { return string(e) }

func TestC14_SendingStopsOnlyIfTheServerRefusesIt(t *testing.T) {
	for err, want := range map[error]int{stateError("0A000"): 1, stateError("57P01"): 2, io.EOF: 2} {
		synctest.Test(t, func(t *testing.T) {
			s, n := newServer()
			s.err = err
			n.Announce(t.Context(), Outbox)
			n.Announce(t.Context(), Outbox)
			require.Len(t, s.drain(), want, err)
		})
	}
}

func TestC14_UnknownDriverIsUnsupported(t *testing.T) {
	for _, conn := range []any{struct{}{}, new(int), (*server)(nil)} {
		_, err := FromDriver(conn)
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
}

func TestC14_ReadNotificationSkipsOtherMessages(t *testing.T) {
	r := bytes.NewBufferString("S\x00\x00\x00\x08a\x00b\x00" + "A\x00\x00\x00\x0dpid.c\x00hi\x00" + "A\x00\x00\x00\x0bpid.c\x00\x00" + "A\x00\x00\x00\x00")
	for _, want := range []string{"hi", ""} {
		payload, err := readNotification(r)
		require.NoError(t, err)
		require.Equal(t, want, payload)
	}
	_, err := readNotification(r)
	require.ErrorContains(t, err, "bytes")
}
