//go:build extended

package paths_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"

var contentScenarios = []scenario{
	{
		name: "B12 C12 content and trace",
		given: func(c *cell) {
			c.a.Payload = []byte("\x00\xff{")
			maps.Copy(c.a.Metadata, message.Metadata{
				"traceparent":    "00-" + traceID + "-00f067aa0ba902b7-01",
				"correlation_id": "checkout",
				"Größe":          "",
				"quote":          `"\`,
			})

			c.script("a", func(h *call) error {
				ctx := h.msg.Context()
				content := compare(c.a, h.msg.Payload, h.msg.Metadata)
				span := trace.SpanContextFromContext(ctx)
				h.see("%s on %s, trace %s", content, message.SubscribeTopicFromCtx(ctx), span.TraceID())
				return nil
			})
		},
		then: func(c *cell) {
			rows, err := c.outbox.List(c.t.Context(), outboxstore.Filter{})
			require.NoError(c.t, err)

			for _, row := range rows {
				row, err := c.outbox.Read(c.t.Context(), row.Seq)
				require.NoError(c.t, err)

				event := row.Envelope
				if string(event.Message.Payload) == "a" {
					correlationID := event.Message.Metadata.Get("correlation_id")
					traced := strings.Contains(event.Message.Metadata.Get("traceparent"), traceID)
					c.see("%s for %s in %s, traced: %t", event.Topic, event.Tenant, correlationID, traced)
				}
			}
		},
		want: once(outcome{
			runs: "a",
			seen: observations(
				"unchanged on payments, trace "+traceID,
				"published for acme in checkout, traced: true",
				"returned for acme in checkout, traced: true",
			),
		}),
	},
	keepsNil("B11 nil payload", payloads{first: nil, later: []byte{}}),
	keepsNil("B11 empty payload", payloads{first: []byte{}, later: nil}),
	keepsContent(scenario{name: "B11 modified message"}),
	keepsContent(scenario{
		name:  "B11 binary metadata",
		needs: binaryMetadata,
		given: func(c *cell) { c.a.Metadata.Set("signature", "\x00\xff") },
	}),
	{
		name:  "B12 context value",
		needs: contextValue,
		given: func(c *cell) {
			c.broker.setsValue = true
			c.subscriber.Retry.Aside = router.On // a failed message with the value would otherwise be held
		},
		handler: []action{func(c *call) error {
			c.see("%v", c.msg.Context().Value(fromBroker{}))
			return nil
		}},
		want: once(outcome{runs: "a", seen: "true"}),
	},
	{
		name: "A10 invalid output",
		handler: []action{func(c *call) error {
			c.output.UUID = "\x00"
			return nil
		}},
		want: failedOnce,
	},
}

// keepsContent completes a scenario: a handler modifies its message, which is then retried, dead and replayed.
func keepsContent(base scenario) scenario {
	return scenario{
		name:  base.name,
		needs: base.needs,
		given: func(c *cell) {
			c.step(base.given)

			modify := func(act action) action {
				return func(h *call) error {
					h.see("%s", compare(c.a, h.msg.Payload, h.msg.Metadata))
					withMetadata(h.msg, "key", "modified").Payload = []byte("modified")
					return act(h)
				}
			}

			c.script("a", modify(fail), modify(decline), modify(succeed))
			c.config.OnDead = func(ctx context.Context, dead inbox.Dead) error {
				c.see("%s", compare(c.a, dead.Payload, dead.Metadata))
				return c.refund(ctx, dead)
			}
		},
		then: func(c *cell) {
			c.retry()
			c.replay()
		},
		want: once(outcome{runs: "a a a", hooks: "a", seen: "unchanged"}),
	}
}

// payloads holds the payloads of "a" and a later message.
type payloads struct{ first, later []byte }

// keepsNil returns a scenario that checks whether the payloads of "a" and a later message stay distinct.
func keepsNil(name string, sent payloads) scenario {
	expect := func(payload []byte) action {
		return func(c *call) error {
			if (payload == nil) != (c.msg.Payload == nil) {
				c.see("nil and empty are confused")
			}
			return nil
		}
	}

	return scenario{
		name:    name,
		given:   func(c *cell) { c.a.Payload = sent.first },
		handler: []action{expect(sent.first)},
		then: func(c *cell) {
			b := c.extra("b", otherAccount)
			b.Payload = sent.later
			c.script("b", expect(sent.later))
			c.send(b)
		},
		want: once(outcome{runs: "a"}),
	}
}

// compare describes how a payload and metadata differ from a message, apart from the entries that the library may add.
func compare(sent *message.Message, payload []byte, metadata map[string]string) string {
	metadata = maps.Clone(metadata)
	maps.DeleteFunc(metadata, func(key, _ string) bool {
		internal := strings.HasPrefix(strings.TrimPrefix(key, "_"), "watermill")
		addedTrace := key == "traceparent" && sent.Metadata[key] == ""
		return internal || addedTrace
	})

	switch {
	case !bytes.Equal(sent.Payload, payload):
		return fmt.Sprintf("payload %#v", payload)
	case !maps.Equal(sent.Metadata, metadata):
		return fmt.Sprintf("metadata %q", metadata)
	}

	return "unchanged"
}
