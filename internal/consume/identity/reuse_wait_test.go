package identity

import (
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

func TestResolveWaitsOnlyForEarlierDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p ReuseDetector
		d := delivery.Ensure(message.NewMessage("id", nil))
		d.RecordEntry(delivery.Entry{Key: inbox.Key{Consumer: "billing", MessageID: "id"}})
		earlier := p.BeginDelivery(d)
		own := p.BeginDelivery(d)
		resolved := make(chan struct{}, 1)
		p.EndDelivery(own, d)
		go func() { p.AwaitAndCompare(own); resolved <- struct{}{} }()
		synctest.Wait()
		p.BeginDelivery(d)
		p.EndDelivery(p.BeginDelivery(d), d)

		synctest.Wait()
		require.Empty(t, resolved)

		p.EndDelivery(earlier, d)
		<-resolved
	})
}
