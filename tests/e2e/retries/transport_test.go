//go:build extended

package retries_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// offset returns a context value of the transport, which a retry lacks.
func offset(m *message.Message) string {
	value, _ := m.Context().Value(transportKey{}).(string)
	return value
}

var saveOffset = message.MessageTransformSubscriberDecorator(func(m *message.Message) { m.Metadata.Set("offset", offset(m)) })

type regionKey struct{}

func setRegion(m *message.Message) {
	m.SetContext(context.WithValue(m.Context(), regionKey{}, "north"))
}

func region(m *message.Message) string {
	value, _ := m.Context().Value(regionKey{}).(string)
	return value
}

// keySource is a way to derive a part of the key. Without the transport's context, all messages get the same value.
type keySource struct {
	value      func(*message.Message) string
	middleware func(*message.Message)
	combined   bool // the value needs both the transport and the middleware
	// parts are the parts of the key that can have this source. With any other, the middleware would change the ID.
	parts []string
}

func prefixedOffset(m *message.Message) string { return region(m) + "/" + offset(m) }

var allKeyParts = []string{"id", "tenant", "key"}

var keySources = map[string]keySource{
	"context":    {value: prefixedOffset, parts: allKeyParts},
	"decorator":  {value: func(m *message.Message) string { return "/" + m.Metadata["offset"] }, parts: allKeyParts},
	"middleware": {value: prefixedOffset, middleware: setRegion, combined: true, parts: []string{"tenant", "key"}},
	"new UUID":   {value: prefixedOffset, middleware: func(m *message.Message) { m.UUID = "new-" + m.UUID }, parts: []string{"id"}},
}

func TestA2_B12_KeysFromTheTransportSurviveStorage(t *testing.T) {
	for name, source := range keySources {
		for _, part := range source.parts {
			for _, path := range []string{"retried", "failed twice", "blocked", "rejected", "replayed", "edited"} {
				t.Run(name+"/"+part+"/"+path, func(t *testing.T) {
					onFakeClock(t, func(t *testing.T, a *app) { checkKeySource(a, source, part, path) })
				})
			}
		}
	}

	t.Run("SQL", func(t *testing.T) {
		onEngines(t, func(_ *testing.T, a *app) { checkKeySource(a, keySources["middleware"], "key", "edited") }, "sqlite")
	})
}

func checkKeySource(a *app, source keySource, part, path string) {
	switch part {
	case "id":
		a.sub.MessageID = source.value
	case "tenant":
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return source.value(m), "charge" }
	case "key":
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return "", source.value(m) }
	}

	switch path {
	case "blocked":
		a.sub.OrderingKey = func(*message.Message) string { return "o1" }
	case "replayed", "edited":
		a.disableRetries()
	}

	a.decorators = append(a.decorators, saveOffset)

	b := a.start(before(func(m *message.Message) error {
		if path == "rejected" && a.down.Load() {
			return errDown
		}
		if source.middleware != nil {
			source.middleware(m)
		}
		return nil
	}))

	a.fail(b, msg("a", "transport", "1"), msg("b", "transport", "2"), msg("c", "transport", "3"))

	switch path {
	case "failed twice":
		a.down.Store(true)
		a.retry()
		a.down.Store(false)
	case "edited":
		for range 3 {
			a.edit(inbox.Edit{Metadata: map[string]string{"fixed": "yes"}})
		}
	}

	a.replay()
	a.retry()
	a.drain()

	// A combined value is unknown unless the broker's delivery has passed the middleware.
	if !source.combined || (path != "blocked" && path != "rejected") {
		b.send(msg("repeat", "transport", "2"))
	}

	require.ElementsMatch(a.t, []string{"a", "b", "c"}, a.finish())
}

func TestB12_OffsetIDSurvivesARandomUUID(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.sub.MessageID = prefixedOffset
		b := a.start(before(func(m *message.Message) error { m.UUID = watermill.NewUUID(); return nil }))
		a.fail(b, withPayload("", "a", "transport", "1"), withPayload("", "b", "transport", "2"))
		a.retry()
		require.ElementsMatch(t, []string{"a", "b"}, a.finish())
	})
}

func TestB12_RetryKeepsMetadataThatADecoratorTookFromTheTransport(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.decorators = append(a.decorators, saveOffset)
		a.handler = func(m *message.Message) error { return a.commit(m, m.Metadata["offset"]) }
		a.fail(a.start(), msg("a", "transport", binary))
		a.retry()
		require.Equal(t, []string{binary}, a.finish())
	})
}

func TestB10_B12_EditRecomputesAKeyThatReadsTheRoutersContext(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.decorators = append(a.decorators, message.MessageTransformSubscriberDecorator(setRegion))
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
			return "", region(m) + message.SubscribeTopicFromCtx(m.Context()) + m.Metadata["key"]
		}
		b := a.start()
		a.fail(b, msg("a", "key", "wrong"))
		a.edit(inbox.Edit{Metadata: map[string]string{"key": "k1"}})
		a.drain()

		b.send(keyed("b"))
		require.Equal(t, []string{"a"}, a.finish())
	})
}
