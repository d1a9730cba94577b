//go:build extended

package retries_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var decoding = []message.SubscriberDecorator{message.MessageTransformSubscriberDecorator(decode)}

func TestB12_DecoratorsApplyOnce(t *testing.T) {
	for name, start := range map[string]func(*app) *broker{
		"router": func(a *app) *broker { return a.start() },
		"chain":  func(a *app) *broker { return a.startPlain("orders", "orders", a.chain()...) },
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.decorators = decoding
				b := start(a)
				a.fail(b, withPayload("a", "#retried"))
				a.kill(b, withPayload("b", "#replayed"))
				a.retry()
				require.Equal(t, []string{"retried"}, a.effects.all())
				require.Equal(t, 1, a.replay())
				require.Equal(t, []string{"retried", "replayed"}, a.finish())
			})
		})
	}
}

func TestB12_DeadLetterTopicGetsTheUndecodedPayload(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		var letters recorder
		a.decorators = decoding
		a.cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: &letters}
		a.fail(a.start(before(func(m *message.Message) error { decode(m); return nil })), withPayload("a", "##order"))
		require.Equal(t, []string{"##order"}, letters.all())
	})
}

// decodeOrDrop returns a decoded copy of m, or nothing if m is malformed.
func decodeOrDrop(m *message.Message) []*message.Message {
	body, ok := strings.CutPrefix(string(m.Payload), "#")
	if !ok {
		return nil
	}
	return []*message.Message{message.NewMessageWithContext(m.Context(), m.UUID, []byte(body))}
}

func TestB12_RetryThatADecoratorDropsIsDead(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.decorators = append(a.decorators, fake.Split(decodeOrDrop))
		a.fail(a.startPlain("orders", "orders", a.chain()...), withPayload("a", "#order"))
		a.retry()
		require.Empty(t, a.finish())
		require.Len(t, a.dead(), 1)
		require.Contains(t, a.dead()[0].LastError, "decorator")

		a.decorators = nil
		a.startPlain("orders", "orders", a.chain()...)
		a.replay()
		require.Equal(t, []string{"order"}, a.finish())
	})
}

func TestB12_DecoratorErrorIsNotRestored(t *testing.T) {
	for _, path := range []string{"retried", "edited"} {
		t.Run(path, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.decorators = append(a.decorators, message.MessageTransformSubscriberDecorator(func(m *message.Message) {
					if a.down.Load() {
						m.Metadata.Set("decode_error", "the schema registry is unavailable")
					}
				}))

				if path == "edited" {
					a.disableRetries()
					a.decorators = append(a.decorators, saveOffset) // makes the inbox store all added entries
				}

				a.fail(a.start(before(func(m *message.Message) error {
					if text := m.Metadata["decode_error"]; text != "" {
						return errors.New(text)
					}
					return nil
				})), msg("a", "transport", "1"))

				if path == "edited" {
					a.edit(inbox.Edit{Metadata: map[string]string{"decode_error": ""}})
				}

				a.retry()
				a.replay()
				a.retry()
				require.Equal(t, []string{"a"}, a.finish())
			})
		})
	}
}
