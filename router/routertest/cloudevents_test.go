package routertest_test

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

// cloudEventKey identifies an event by its source and id, in binary or structured mode.
func cloudEventKey(msg *message.Message) (tenant, key string) {
	// These are Kafka's header names. Use the exact names that your broker delivers.
	source := msg.Metadata.Get("ce_source")
	id := msg.Metadata.Get("ce_id")
	if source == "" && id == "" {
		var event struct{ SpecVersion, Source, ID string }
		if err := json.Unmarshal(msg.Payload, &event); err != nil || event.SpecVersion == "" {
			return "", ""
		}
		source = event.Source
		id = event.ID
	}

	// Unmarshal replaces invalid UTF-8 with U+FFFD, which could make different IDs equal.
	if source == "" || id == "" || strings.ContainsRune(source+id, '\uFFFD') {
		return "", ""
	}

	// The quotes keep source and id apart. The hash fits the key's limit of 255 bytes.
	return "", fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q", source, id)))
}

func withCloudEvents(subscriber message.Subscriber) message.Subscriber {
	return router.Configure(subscriber, router.SubscriberConfig{
		MessageID:      middleware.CloudEventID,
		IdempotencyKey: cloudEventKey,
	})
}

func TestCloudEventsGuideQuotesTheRecipe(t *testing.T) {
	page, err := os.ReadFile("../../docs/cloudevents.md")
	require.NoError(t, err)
	source, err := os.ReadFile("cloudevents_test.go")
	require.NoError(t, err)
	recipe := regexp.MustCompile(`(?s)// cloudEventKey .*?func withCloudEvents.*?\n}\n`).Find(source)
	require.NotEmpty(t, recipe)
	require.Contains(t, string(page), string(recipe)+"```")
}

type cloudEvent struct {
	payload string
	headers message.Metadata
}

func structuredEvent(source, id string) cloudEvent {
	return cloudEvent{payload: `{"specversion":"1.0","type":"order.paid","source":"` + source + `","id":"` + id + `"}`}
}

func binaryEvent(source, id, data string) cloudEvent {
	return cloudEvent{data, message.Metadata{"ce_specversion": "1.0", "ce_source": source, "ce_id": id}}
}

func (e cloudEvent) message(uuid string) *message.Message {
	msg := message.NewMessage(uuid, []byte(e.payload))
	msg.Metadata = e.headers
	return msg
}

func TestCloudEventsRecipe(t *testing.T) {
	event := structuredEvent("/shop", "1")
	binary := binaryEvent("/shop", "1", "{}")
	long := strings.Repeat("/shop", 200)

	truncated := cloudEvent{payload: strings.TrimSuffix(event.payload, "}")}
	noID := cloudEvent{payload: `{"specversion":"1.0","source":"/shop"}`}
	batch := cloudEvent{payload: "[" + event.payload + "]"}
	tests := map[string]struct {
		first, second cloudEvent
		runs          int
	}{
		"resent":                       {event, event, 1},
		"resent with other formatting": {event, cloudEvent{payload: `{"id": "1", "source": "\/shop", "specversion": "1.0"}`}, 1},
		"other id":                     {event, structuredEvent("/shop", "2"), 2},
		"other source":                 {event, structuredEvent("/till", "1"), 2},
		"same concatenation":           {structuredEvent("/shop1", "2"), structuredEvent("/shop", "12"), 2},
		"space in an attribute":        {structuredEvent("a b", "c"), structuredEvent("a", "b c"), 2},
		"quotes in an attribute":       {structuredEvent(`a\" \"b`, "c"), structuredEvent("a", `b\" \"c`), 2},
		"long source resent":           {structuredEvent(long, "1"), structuredEvent(long, "1"), 1},
		"long sources differ":          {structuredEvent(long+"a", "1"), structuredEvent(long+"b", "1"), 2},
		"invalid JSON twice":           {truncated, truncated, 2},
		"invalid JSON, then the event": {truncated, event, 2},
		"invalid UTF-8":                {structuredEvent("/shop", "\xe8"), structuredEvent("/shop", "\xe9"), 2},
		"no id":                        {noID, noID, 2},
		"no source":                    {structuredEvent("", "1"), structuredEvent("", "1"), 2},
		"batch":                        {batch, batch, 2},
		"not a CloudEvent":             {event, cloudEvent{payload: `{"source":"/shop","id":"1"}`}, 2},
		"binary resent":                {binary, binary, 1},
		"binary, then structured":      {binary, event, 1},
		"structured, then binary":      {event, binary, 1},
		"binary data is another event": {event, binaryEvent("/audit", "1", event.payload), 2},
	}

	// Each case has a separate topic and consumer, so the cases can share a database.
	h := routertest.New(t, router.Config{Strict: true})
	handled := map[string][]string{}
	for name := range tests {
		h.Router.AddConsumerHandler(name, name, withCloudEvents(h.Subscriber), func(msg *message.Message) error {
			handled[name] = append(handled[name], string(msg.Payload))
			return nil
		})
	}

	for name, test := range tests {
		first := test.first.message("first")
		second := test.second.message("second")
		require.NoError(t, h.Deliver(name, first, second, first, second), name)
		require.Equal(t, []string{test.first.payload, test.second.payload}[:test.runs], handled[name], name)
		require.Empty(t, h.Dead(), name)
	}
}

func TestCloudEventsRecipeKeepsTheKeyOnRetry(t *testing.T) {
	h := routertest.New(t, router.Config{Strict: true})
	failure := errors.New("unavailable")
	successes := 0
	h.Router.AddConsumerHandler("billing", "events", withCloudEvents(h.Subscriber), func(*message.Message) error {
		if failure == nil {
			successes++
		}
		return failure
	})

	require.ErrorIs(t, h.Deliver("events", binaryEvent("/shop", "1", "{}").message("a"), structuredEvent("/shop", "2").message("b")), failure)
	failure = nil
	require.NoError(t, h.Advance(time.Minute))
	require.Equal(t, 2, successes)

	require.NoError(t, h.Deliver("events", structuredEvent("/shop", "1").message("c"), binaryEvent("/shop", "2", "{}").message("d")))
	require.Equal(t, 2, successes)
	require.Empty(t, h.Dead())
}
