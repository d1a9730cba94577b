package inbox_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Every row of a list has a number, so a number must not suggest that a message is no longer deduplicated.
func TestFindingSaysWhetherARedeliveryIsSkipped(t *testing.T) {
	for _, state := range []inbox.State{inbox.StateHandled, inbox.StateCanceled} {
		t.Run(string(state), func(t *testing.T) {
			f := inbox.Finding{State: state, Consumer: "billing", Seq: 17}
			assert.Contains(t, f.String(), "; a redelivery is skipped")

			f.InboxRowDeleted = true
			assert.Contains(t, f.String(), "; a redelivery would be handled again, because the inbox row was deleted")
		})
	}
}

func TestFindingSaysWhatAReplayWouldRepeat(t *testing.T) {
	const compensated, succeeded = "it was compensated", "its handler has succeeded"

	f := inbox.Finding{State: inbox.StateDead, Consumer: "billing", Seq: 17}
	assert.NotContains(t, f.String(), "replay")

	f.Compensated = true
	assert.Contains(t, f.String(), compensated)
	assert.NotContains(t, f.String(), succeeded)

	f.Succeeded = true
	assert.Contains(t, f.String(), compensated)
	assert.Contains(t, f.String(), succeeded)
}
