package wmsqlv4_test

import (
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// A16, B6: a joined handler that always outlasts the ack deadline makes its message dead, and the
// next message is handled.
func TestA16_B6_JoinedHandlerThatOutlastsTheDeadlineFails(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	const deadline = 1500 * time.Millisecond
	var running sync.WaitGroup
	for name, slow := range map[string]func(*message.Message){
		"heeds its context":   func(msg *message.Message) { <-msg.Context().Done() },
		"ignores its context": func(*message.Message) { time.Sleep(deadline) },
	} {
		running.Go(func() {
			t.Run(name, func(t *testing.T) {
				s := newSite(t)
				w := ways["sql"]
				s.publish(t, standardSchema, "slow", s.id(0))

				log, _ := s.consume(t, w, standardSchema, deadline, func(msg *message.Message) error {
					tx, err := w.tx(msg.Context())
					if err == nil {
						err = effect(msg, tx)
					}
					if msg.UUID == "slow" {
						slow(msg)
					}
					return err
				})

				s.awaitOffset(t, 2, log)
				s.requireOnce(t, 1)

				var lastError string
				require.NoError(t, s.admin.Get(&lastError, `SELECT last_error FROM inbox_stored WHERE state = 'dead' AND message_id = 'slow'`))
				require.Contains(t, lastError, "ack deadline")
			})
		})
	}

	running.Wait()
}
