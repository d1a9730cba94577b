package router

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/batch"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The documented defaults must match the code.
func TestDocumentedRouterDefaults(t *testing.T) {
	cfg := Config{}
	cfg.setDefaults(watermill.NopLogger{})
	cfg.Retry.Tries = triesByDefault(t)
	cfg.Retry.Pauses = cfg.Retry.backoffSchedule(cfg.Retention)

	known := testutil.Defaults{}
	known.Add("router.Config", cfg)
	// Without Batch, nothing is shared.
	known.Add("router.SubscriberConfig", SubscriberConfig{Batch: 1, Lease: middleware.DefaultLease})
	known.Add("router.BatchConfig", BatchConfig{MaxMessages: batch.DefaultMaxMessages})
	known.Add("router.Retry", cfg.Retry)
	known.Add("router.Retention", cfg.Retention)

	// Packages middleware and inboxstore apply these defaults.
	for _, name := range []string{
		"Retry.Interval",
		"Retry.MaxInterval",
		"Config.Accepted.Workers",
		"Config.Accepted.HandleTimeout",
	} {
		delete(known, "router."+name)
	}

	const atLeast = 45
	known.CompareReference(t, atLeast)
	known.CompareTables(t)
	known.CompareText(t, "*.md")
}

// triesByDefault returns how often a failing handler runs per delivery by default.
func triesByDefault(t *testing.T) int {
	work := testdb.New(t).Work
	inbox := inboxstore.New(work)
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	r, err := New(Config{
		UnitOfWork:  work,
		Inbox:       inbox,
		EnableInbox: On,
		Retry:       Retry{Interval: time.Millisecond, Pauses: []time.Duration{time.Hour}},
	}, nil)
	require.NoError(t, err)

	var tries atomic.Int64
	r.AddConsumerHandler("h", "in", broker, func(*message.Message) error {
		tries.Add(1)
		return errors.New("planned")
	})

	stop := testutil.Run(t, r)
	require.NoError(t, broker.Publish("in", message.NewMessage("m", nil)))
	testutil.EventuallyEqual(t, "one failed delivery", 1, func() int {
		failed, err := inbox.Failing(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		return len(failed)
	})
	n := int(tries.Load())

	stop()
	require.NoError(t, broker.Close())

	return n
}
