package batch_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A21: blocked handlers delay other messages only briefly. With one blocked handler, the others keep sharing
// transactions. When all shared transactions are blocked, messages are handled individually.
func TestA21_SlowHandlersHoldUpNobody(t *testing.T) {
	for _, hang := range []int{1, 5} {
		t.Run(fmt.Sprint(hang, " hang"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				work := fake.NewUnitOfWork()
				open := make(chan bool)
				var mu sync.Mutex
				handled := 0
				h := middleware.Shared(work, stagetest.NewFreshStore(work), middleware.SharedConfig{
					Inbox: middleware.InboxConfig{Consumer: stagetest.ConsumerNamed("c")},
				})(func(msg *message.Message) ([]*message.Message, error) {
					if strings.HasPrefix(msg.UUID, "hangs") {
						<-open
					}
					mu.Lock()
					defer mu.Unlock()
					handled++
					return nil, nil
				})

				var all sync.WaitGroup
				send := func(id string) {
					all.Go(func() { _, _ = h(message.NewMessageWithContext(t.Context(), id, nil)) })
					synctest.Wait()
				}

				for i := range hang {
					send(fmt.Sprint("hangs", i))
				}

				for i := range 50 {
					send(fmt.Sprint("m", i))
				}

				time.Sleep(2 * time.Second)
				mu.Lock()
				require.Equal(t, 50, handled)
				mu.Unlock()

				for i := range 50 { // the handlers are now known to be blocked, so new messages do not wait
					send(fmt.Sprint("n", i))
				}

				mu.Lock()
				require.Equal(t, 100, handled)
				mu.Unlock()

				close(open)
				all.Wait()
			})
		})
	}
}

// A21: a slow handler that honors its context delays the other messages by only a few seconds. It is then retried
// in a separate transaction, without that limit.
func TestA21_SlowHandlerAmongOthers(t *testing.T) {
	t.Run("heeds its context", func(t *testing.T) {
		slowAmongOthers(t, slowHandler{heedsContext: true, delaysOthers: 5 * time.Second})
	})
	t.Run("ignores it", func(t *testing.T) {
		slowAmongOthers(t, slowHandler{heedsContext: false, delaysOthers: time.Hour})
	})
}

// slowHandler describes a handler that needs an hour, and its expected effect on other messages.
type slowHandler struct {
	heedsContext bool
	delaysOthers time.Duration
}

func slowAmongOthers(t *testing.T, slow slowHandler) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.DB.SetMaxOpenConns(0)

		var mu sync.Mutex
		took := map[string]time.Duration{}
		began := time.Now()
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "slow" {
				ended := msg.Context().Done()
				if !slow.heedsContext {
					ended = nil
				}

				select {
				case <-time.After(time.Hour):
				case <-ended:
					return nil, msg.Context().Err()
				}
			}

			return nil, uow.AfterCommit(msg.Context(), func() {
				mu.Lock()
				defer mu.Unlock()
				took[msg.UUID] = time.Since(began)
			})
		})

		s.requireHandled(t, h, "a slow b")

		require.Equal(t, []string{"a slow", "a b", "slow"}, s.runs)
		require.Equal(t, map[string]time.Duration{
			"a":    slow.delaysOthers,
			"b":    slow.delaysOthers,
			"slow": slow.delaysOthers + time.Hour,
		}, took)
		require.Equal(t, 1, s.Log.Count("info", "A message has failed in a transaction that it shared",
			"message_uuid=slow", "exceeded the 5s limit"), s.Log)
	})
}

// A21: sharing resumes when a slow handler becomes fast again, even with few messages in flight.
func TestA21_SharingComesBackAfterASlowHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		delay := 100 * time.Millisecond
		h := s.handler(func(*message.Message) ([]*message.Message, error) {
			time.Sleep(delay)
			return nil, nil
		})

		s.requireHandled(t, h, "a b")
		require.Equal(t, []string{"a b"}, s.runs)

		s.runs = nil
		s.requireHandled(t, h, "c d")
		require.ElementsMatch(t, []string{"c", "d"}, s.runs, "where handlers wait each has a transaction")

		delay = 0
		for i := range 200 {
			_, err := h(message.NewMessageWithContext(t.Context(), fmt.Sprint("quick", i), []byte{0}))
			require.NoError(t, err)
		}

		s.runs = nil
		s.requireHandled(t, h, "e f")
		require.Equal(t, []string{"e f"}, s.runs)
	})
}
