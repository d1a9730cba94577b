package middleware_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A11: a CloudEvent is identified by its source and ID, with the header prefix of any protocol binding.
func TestA11_CloudEventsOfTwoSources(t *testing.T) {
	id := func(metadata message.Metadata) string {
		msg := message.NewMessage("uuid", nil)
		maps.Copy(msg.Metadata, metadata)
		return middleware.CloudEventID(msg)
	}

	t.Run("every binding", func(t *testing.T) {
		for _, prefix := range []string{"ce-", "ce_", "cloudEvents:", "cloudEvents_"} {
			assert.Equal(t, "/studio 1", id(message.Metadata{prefix + "source": "/studio", prefix + "id": "1"}), prefix)
		}
	})

	t.Run("headers as Go's HTTP server writes them", func(t *testing.T) {
		assert.Equal(t, "/studio 1", id(message.Metadata{"Ce-Source": "/studio", "Ce-Id": "1"}))
	})

	t.Run("other messages keep their UUID", func(t *testing.T) {
		assert.Equal(t, "uuid", id(nil), "no event")
		assert.Equal(t, "uuid", id(message.Metadata{"ce-source": "/studio"}), "a source without an ID")
	})

	t.Run("long IDs are shortened but stay distinct", func(t *testing.T) {
		long := strings.Repeat("x", 250)
		first := id(message.Metadata{"ce-source": long, "ce-id": "123456"})
		second := id(message.Metadata{"ce-source": long, "ce-id": "123457"})

		assert.Len(t, first, 64)
		assert.NotEqual(t, first, second)
	})
}
