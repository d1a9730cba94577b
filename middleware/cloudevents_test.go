package middleware_test

import (
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A11: a CloudEvent is identified by its source and ID, with the header prefix of any protocol binding.
func TestA11_CloudEventsOfTwoSources(t *testing.T) {
	id := func(metadata ...string) string {
		msg := message.NewMessage("uuid", nil)
		for i := 0; i < len(metadata); i += 2 {
			msg.Metadata[metadata[i]] = metadata[i+1]
		}
		return middleware.CloudEventID(msg)
	}

	for _, prefix := range []string{"ce-", "ce_", "cloudEvents:", "cloudEvents_"} {
		assert.Equal(t, "/studio 1", id(prefix+"source", "/studio", prefix+"id", "1"), prefix)
	}

	assert.Equal(t, "/studio 1", id("Ce-Source", "/studio", "Ce-Id", "1"), "as Go's HTTP server writes it")
	assert.Equal(t, "uuid", id(), "no event")
	assert.Equal(t, "uuid", id("ce-source", "/studio"), "an event without an id is none")

	long := strings.Repeat("x", 250)
	assert.Len(t, id("ce-source", long, "ce-id", "123456"), 64)
	assert.NotEqual(t, id("ce-source", long, "ce-id", "123456"), id("ce-source", long, "ce-id", "123457"))
}
