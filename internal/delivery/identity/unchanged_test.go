package identity

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestAnotherIdempotencyKeyIsAChange(t *testing.T) {
	with := func(key, trace string) Copy {
		msg := message.NewMessage("id", []byte("{}"))
		msg.Metadata = message.Metadata{"key": key, "trace": trace}
		return Copy{
			Broker:  true,
			Key:     inbox.Key{MessageID: "id", IdempotencyKey: key},
			Message: msg,
			Failed:  true,
		}
	}
	assert.True(t, Unchanged(with("1", "a"), with("1", "b")))
	assert.False(t, Unchanged(with("1", "a"), with("2", "a")))

	stored := with("1", "a")
	delivered := with("1", "b")
	stored.Key.Tenant = "north"
	delivered.Key.Tenant = "south"
	assert.False(t, Unchanged(stored, delivered))

	// A middleware has changed the stored key, so only the metadata can show that the other key is no different.
	lowercased := with("K", "a")
	lowercased.Key.IdempotencyKey = "k"
	lowercased.KeyConfirmed = true
	assert.True(t, Unchanged(lowercased, with("K", "a")))
	assert.False(t, Unchanged(lowercased, with("L", "a")))
}

// A middleware could give two waiting messages different IDs. Each must then become a dead letter, so neither may be
// dropped before one of them has entered the middlewares.
func TestOtherMetadataIsAChangeUntilACopyHasRun(t *testing.T) {
	waiting := func(trace string) Copy {
		msg := message.NewMessage("id", []byte("{}"))
		msg.Metadata.Set("trace", trace)
		return Copy{Key: inbox.Key{MessageID: "id"}, Message: msg}
	}

	assert.True(t, Unchanged(waiting("a"), waiting("a")))
	assert.False(t, Unchanged(waiting("a"), waiting("b")))

	failed := waiting("a")
	failed.Failed = true
	assert.True(t, Unchanged(failed, waiting("b")))
}
