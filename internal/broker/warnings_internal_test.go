package broker

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

func TestA27_SettingsOfABroadcastAreRejectedOnlyWithAnInbox(t *testing.T) {
	byDefault := new(logline.Policy).Attach(watermill.NopLogger{})
	underStrict := (&logline.Policy{Strict: true}).Attach(watermill.NopLogger{})

	for _, risk := range []logline.Risk{logKafkaNewestOffset, logNATSCore, logRedisNoGroup} {
		traits := Traits{Warnings: []logline.Warning{risk}}
		withInbox := traits.WarningsFor(true)[0]
		withoutInbox := traits.WarningsFor(false)[0]

		assert.True(t, withInbox.Rejected(byDefault), risk.Event)
		assert.False(t, withoutInbox.Rejected(byDefault), risk.Event)
		assert.True(t, withoutInbox.Rejected(underStrict), risk.Event)
	}
}
