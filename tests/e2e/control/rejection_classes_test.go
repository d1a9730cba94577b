package control_test

import (
	"errors"
	"fmt"
	"strings"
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

func TestC6_RestartsDoNotRaiseTheLimit(t *testing.T) {
	run := func(t *testing.T, s stores, publisher failingPublisher) {
		o := newOutboxRig(t, s)
		o.add(outboxEnvelope("bad"))
		for range 5 {
			newInboxFixture(t, s).exec("UPDATE outbox_messages SET due_at = 1, lease_until = min(lease_until, 1)")
			forwarder, err := outboxstore.NewForwarder(outboxstore.New(s.work), publisher, outboxstore.ForwarderConfig{})
			require.NoError(t, err)
			func() {
				defer func() { _ = recover() }()
				_, _ = forwarder.RunOnce(t.Context())
			}()
		}
		require.Equal(t, 5, o.find("bad")[0].Attempts)
		require.Equal(t, inbox.StateDead, o.find("bad")[0].State)
	}
	for name, test := range map[string]scenario{
		"panic": func(t *testing.T, s stores) { run(t, s, func() error { panic("bug") }) },
		"panic without a history": func(t *testing.T, s stores) {
			f := newInboxFixture(t, s)
			f.exec("ALTER TABLE inbox_schema_attempts RENAME TO hidden")
			defer f.exec("ALTER TABLE hidden RENAME TO inbox_schema_attempts") // other tests reuse the database
			run(t, s, func() error { panic("bug") })
		},
		"truncated error": func(t *testing.T, s stores) {
			run(t, s, func() error { return outboxstore.Rejected(errors.New(strings.Repeat("too large\x00", 10_000))) })
		},
	} {
		t.Run(name, func(t *testing.T) { onEngines(t, test, "sqlite") })
	}
}

// A republished row keeps the number under which the forwarder has counted its rejections.
func TestC6_F8_RepublishResetsTheRejections(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		o, store := newOutboxRig(t, s), outboxstore.New(s.work)
		rejected := outboxstore.Rejected(errors.New("too large"))
		firstFour, later := rejected, error(nil)
		forwarder, err := outboxstore.NewForwarder(store, failingPublisher(func() error {
			if o.find("bad")[0].Attempts < 4 {
				return firstFour
			}
			return later
		}), outboxstore.ForwarderConfig{MinRetry: time.Millisecond, MaxRetry: time.Millisecond, MaxPause: time.Millisecond})
		require.NoError(t, err)
		runUntil := func(state inbox.State) {
			for i := 0; o.find("bad")[0].State != state; i++ {
				require.Less(t, i, 1000)
				o.add(outboxEnvelope(fmt.Sprint(state, i))) // shows that the broker is available
				_, _ = forwarder.RunOnce(t.Context())
			}
		}
		o.add(outboxEnvelope("bad"))
		runUntil(inbox.StatePublished)
		_, err = store.Republish(t.Context(), o.find("bad")[0].Seq)
		require.NoError(t, err)
		firstFour, later = errors.New("timeout"), rejected
		runUntil(inbox.StateDead)
		require.Equal(t, 4+5, o.find("bad")[0].Attempts)
	}, "sqlite")
}
