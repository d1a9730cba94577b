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
		var p Payloads
		d := delivery.Ensure(message.NewMessage("id", nil))
		d.Enter(delivery.Entry{Key: inbox.Key{Consumer: "billing", MessageID: "id"}})
		earlier := p.Arrive(d)
		own := p.Arrive(d)
		resolved := make(chan struct{}, 1)
		p.Leave(own, d)
		go func() { p.Resolve(own); resolved <- struct{}{} }()
		synctest.Wait()
		p.Arrive(d)
		p.Leave(p.Arrive(d), d)

		synctest.Wait()
		require.Empty(t, resolved)

		p.Leave(earlier, d)
		<-resolved
	})
}
