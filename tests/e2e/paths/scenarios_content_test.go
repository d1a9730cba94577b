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
)

const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"

var contentScenarios = []scenario{
	{
		name: "B12 C12 content and trace",
		given: func(c *cell) {
			c.a.Payload = []byte("\x00\xff{")
			maps.Copy(c.a.Metadata, message.Metadata{"traceparent": "00-" + traceID + "-00f067aa0ba902b7-01", "correlation_id": "checkout", "Größe": "", "quote": `"\`})
			c.script("a", func(h *call) error {
				ctx := h.msg.Context()
				h.see("%s on %s, trace %s", compare(c.a, h.msg.Payload, h.msg.Metadata), message.SubscribeTopicFromCtx(ctx), trace.SpanContextFromContext(ctx).TraceID())
				return nil
			})
		},
		then: func(c *cell) {
			rows, err := c.outbox.List(c.t.Context(), outboxstore.Filter{})
			require.NoError(c.t, err)

			for _, row := range rows {
				row, err := c.outbox.Read(c.t.Context(), row.Seq)
				require.NoError(c.t, err)
				if e, m := row.Envelope, row.Envelope.Message; string(m.Payload) == "a" {
					c.see("%s for %s in %s, traced: %t", e.Topic, e.Tenant, m.Metadata.Get("correlation_id"), strings.Contains(m.Metadata.Get("traceparent"), traceID))
				}
			}
		},
		want: once("a", "unchanged on payments, trace "+traceID, "published for acme in checkout, traced: true", "returned for acme in checkout, traced: true"),
	},
	keepsNil("B11 nil payload", nil, []byte{}),
	keepsNil("B11 empty payload", []byte{}, nil),
	keepsContent("B11 modified message", nil, func(*cell) {}),
	keepsContent("B11 binary metadata", binaryMetadata, func(c *cell) { c.a.Metadata.Set("signature", "\x00\xff") }),
	{
		name: "B12 context value", needs: contextValue, given: func(c *cell) { c.broker.setsValue = true },
		handler: []action{func(c *call) error {
			c.see("%v", c.msg.Context().Value(fromBroker{}))
			return nil
		}},
		want: once("a", "true"),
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

// keepsContent returns a scenario in which a handler modifies its message, which is then retried, dead and replayed.
func keepsContent(name string, needs *requirement, set func(*cell)) scenario {
	return scenario{
		name: name, needs: needs,
		given: func(c *cell) {
			set(c)

			modify := func(act action) action {
				return func(h *call) error {
					h.see("%s", compare(c.a, h.msg.Payload, h.msg.Metadata))
					with(h.msg, "key", "modified").Payload = []byte("modified")
					return act(h)
				}
			}

			c.script("a", modify(fail), modify(decline), modify(succeed))
			c.config.OnDead = func(ctx context.Context, dead inbox.Dead) error {
				c.see("%s", compare(c.a, dead.Payload, dead.Metadata))
				return c.refund(ctx, dead)
			}
		},
		then: func(c *cell) { c.retry(); c.replay() },
		want: once("a a a", "unchanged").but(outcome{hooks: "a"}),
	}
}

// keepsNil returns a scenario that checks whether the payloads of "a" and a later message stay distinct.
func keepsNil(name string, payload, other []byte) scenario {
	expect := func(sent []byte) action {
		return func(c *call) error {
			if (sent == nil) != (c.msg.Payload == nil) {
				c.see("nil and empty are confused")
			}
			return nil
		}
	}

	return scenario{
		name: name, given: func(c *cell) { c.a.Payload = payload }, handler: []action{expect(payload)},
		then: func(c *cell) {
			b := c.extra("b", "other")
			b.Payload = other
			c.script("b", expect(other))
			c.send(b)
		},
		want: once("a"),
	}
}

// compare describes how a payload and metadata differ from a message, apart from the entries that the library may add.
func compare(sent *message.Message, payload []byte, metadata map[string]string) string {
	metadata = maps.Clone(metadata)
	maps.DeleteFunc(metadata, func(key, _ string) bool {
		return strings.HasPrefix(strings.TrimPrefix(key, "_"), "watermill") || (key == "traceparent" && sent.Metadata[key] == "")
	})

	switch {
	case !bytes.Equal(sent.Payload, payload):
		return fmt.Sprintf("payload %#v", payload)
	case !maps.Equal(sent.Metadata, metadata):
		return fmt.Sprintf("metadata %q", metadata)
	}

	return "unchanged"
}
