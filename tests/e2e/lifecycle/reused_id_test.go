//go:build extended

package lifecycle_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// Each payload that arrives with one ID is either handled or dead, and replaying the
// dead messages by number leaves each payload handled exactly once.
func TestRouterLosesNoPayloadOfAReusedID(t *testing.T) {
	t.Parallel()
	db := openDatabase(t, "sqlite")
	for seed := range uint64(40) {
		require.NoError(t, db.clear())
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runReusedID(t, db, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func runReusedID(t *testing.T, db *database, random *rand.Rand) {
	r, err := router.New(router.Config{
		Inbox: db.inbox, EnableInbox: router.On, AcceptWarnings: []string{"database_can_lose_messages"},
		Retry:    router.Retry{Tries: 1, Pauses: []time.Duration{20 * time.Millisecond}, MaxAttempts: -1},
		Accepted: inboxstore.SubscriberConfig{Poll: 5 * time.Millisecond},
	}, nil)
	require.NoError(t, err)

	var mu sync.Mutex
	failures := random.IntN(4)
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)

	cfg := router.SubscriberConfig{Batch: 1 + random.IntN(2)}
	if random.IntN(2) == 0 {
		cfg.OrderingKey = func(*message.Message) string { return "order" }
	}

	subscriber := router.Configure(broker, cfg)
	r.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
		mu.Lock()
		defer mu.Unlock()
		failures--
		if failures >= 0 {
			return errInjected
		}
		return writeEffect(msg.Context(), int(msg.Payload[0]))
	})

	var sys system
	require.NoError(t, sys.launch(r))
	defer func() { require.NoError(t, sys.stop()) }()

	sent := map[int]bool{}
	var publishing sync.WaitGroup
	for range 6 {
		payload := random.IntN(3)
		sent[payload] = true
		publishing.Go(func() { assert.NoError(t, broker.Publish("orders", message.NewMessage("id", []byte{byte(payload)}))) })
		if random.IntN(2) == 0 {
			publishing.Wait()
		}
	}

	publishing.Wait()

	require.EventuallyWithT(t, func(c *assert.CollectT) {
		dead, err := db.inbox.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "billing"})
		require.NoError(c, err)

		for _, row := range dead {
			_, err := db.inbox.ReplayDead(t.Context(), row.Seq)
			require.NoError(c, err)
		}

		var unfinished int
		require.NoError(c, db.Get(&unfinished, "SELECT count(*) FROM inbox_stored WHERE state NOT IN ('processed', 'canceled')"))
		require.Zero(c, unfinished)
	}, time.Minute, 5*time.Millisecond)

	var effects []int
	require.NoError(t, db.Select(&effects, "SELECT run FROM effects ORDER BY run"))
	require.Equal(t, slices.Sorted(maps.Keys(sent)), effects)
}
