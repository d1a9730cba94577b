package control_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

type failingPublisher func() error

func (p failingPublisher) Publish(_ string, messages ...*message.Message) error {
	if messages[0].UUID != "bad" {
		return nil
	}
	return p()
}

func (failingPublisher) Close() error { return nil }

// A message gets five rejections after any number of unclassified errors. The forwarder remembers
// rejections whose texts differ, and the history covers those before a restart.
func TestC6_UnclassifiedErrorsDoNotUseUpRejections(t *testing.T) {
	run := func(unclassified int, restart bool) scenario {
		return func(t *testing.T, s stores) {
			o, calls := newOutboxRig(t, s), 0
			publisher := failingPublisher(func() error {
				switch calls++; {
				case o.find("bad")[0].Attempts < unclassified:
					return errors.New("timeout")
				case restart:
					return outboxstore.Rejected(errors.New("too large"))
				}
				return outboxstore.Rejected(fmt.Errorf("request %d is too large", calls))
			})
			o.add(outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("bad", nil)})
			var forwarder *outboxstore.Forwarder
			for i := 0; o.find("bad")[0].State != inbox.StateDead; i++ {
				require.Less(t, i, 1000)
				var err error
				if forwarder == nil || restart {
					forwarder, err = outboxstore.NewForwarder(s.outbox.(*outboxstore.Store), publisher, outboxstore.ForwarderConfig{
						MinRetry: time.Millisecond, MaxRetry: time.Millisecond, MaxPause: time.Millisecond,
					})
					require.NoError(t, err)
				}
				o.add(outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(fmt.Sprint(i), nil)}) // shows that the broker is available
				_, _ = forwarder.RunOnce(t.Context())                                                         // fails if the bad message was tried last
			}
			require.Equal(t, unclassified+5, o.find("bad")[0].Attempts)
		}
	}
	t.Run("one forwarder", func(t *testing.T) { onEngines(t, run(4, false), "sqlite") })
	t.Run("restarts", func(t *testing.T) { cancelOnSQL(t, run(6, true)) })
	t.Run("restarts with only rejections", func(t *testing.T) { onEngines(t, run(0, true), "sqlite") })
}
