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
	return use(Conn{
		Exec: func(context.Context, string) (int64, error) { return 1, nil },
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
	sent, s.sent = s.sent, nil
	return sent
}

func TestC14_NotificationsAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, n := newServer()
		n.Announce(Outbox)
		require.Len(t, s.payloads, 1, "the first call waits for its notification")
		s.drain()

		for range 2000 {
			n.Announce("billing")
			time.Sleep(time.Millisecond)
		}
		n.Announce("last")
		sent := s.drain()
		require.InDelta(t, 44, len(sent), 2, "20 per second, after the shorter first pauses")
		require.Contains(t, sent[len(sent)-1], n.token("last"))

		n.AnnounceUncommitted("billing")
		require.Len(t, s.drain(), repeats)

		var queues []string
		for i := range 2 * maxTokens {
			queues = append(queues, strconv.Itoa(i))
		}
		n.Announce(queues[:maxTokens]...)
		require.Less(t, len(s.drain()[0]), 8000)
		n.Announce(queues...)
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
		stopBilling, stopShipping := watch("billing", &billing), watch("shipping", &shipping)

		n.AnnounceUnlessLocal("billing", local)
		require.Empty(t, s.drain())
		n.AnnounceUnlessLocal("billing", make(chan struct{}))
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
		n.AnnounceUnlessLocal("billing", local)
		require.Len(t, s.drain(), 1)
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
			n.Announce(Outbox)
			n.Announce(Outbox)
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
