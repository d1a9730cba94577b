package retries_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

var decoding = []message.SubscriberDecorator{message.MessageTransformSubscriberDecorator(decode)}

func TestB12_DecoratorsApplyOnce(t *testing.T) {
	for name, start := range map[string]func(*app) *broker{
		"router": func(a *app) *broker { return a.start() },
		"chain":  func(a *app) *broker { return a.startPlain("orders", "orders", a.chain()...) },
	} {
		t.Run(name, func(t *testing.T) {
			inMemory(t, func(t *testing.T, a *app) {
				a.decorators = decoding
				a.fail(start(a), withPayload("a", "#retried"), withPayload("b", "#replayed"), withPayload("b", "#replayed"))
				a.retry()
				require.Equal(t, []string{"retried"}, a.effects.all())
				require.Equal(t, 1, a.replay())
				require.Equal(t, []string{"retried", "replayed"}, a.finish())
			})
		})
	}
}

func TestB12_DeadLetterTopicGetsTheUndecodedPayload(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		var letters recorder
		a.decorators, a.cfg.DeadLetter = decoding, router.DeadLetter{Topic: "dead", Publisher: &letters}
		a.fail(a.start(before(func(m *message.Message) error { decode(m); return nil })), withPayload("a", "##order"))
		require.Equal(t, []string{"##order"}, letters.all())
	})
}
