package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A seed broker is an address from Brokers, through which the client discovers the cluster.

// seedChoice limits a client to the seed broker that answers first, until a call fails. The client takes
// turns among its seeds, and a seed that does not answer would use up a message's timeout.
type seedChoice struct {
	client  *kgo.Client
	all     []string // the configured addresses, in the order of client.SeedBrokers
	timeout time.Duration

	chooseOnce, restoreOnce sync.Once
	chosen                  chan struct{} // closed when the search has ended, even if no seed has answered
}

func newSeedChoice(client *kgo.Client, timeout time.Duration) *seedChoice {
	return &seedChoice{
		client:  client,
		all:     client.OptValue(kgo.SeedBrokers).([]string),
		timeout: timeout,
		chosen:  make(chan struct{}),
	}
}

// await returns when the choice is made or ctx is canceled. A single seed needs no choice. The first call starts
// the search in a goroutine, so that canceling one caller does not end the search for the others.
func (c *seedChoice) await(ctx context.Context) {
	if len(c.all) == 1 || isClosed(c.chosen) {
		return
	}
	c.chooseOnce.Do(func() { go c.choose() })
	select {
	case <-c.chosen:
	case <-ctx.Done():
	}
}

// choose limits the client to the seed that answers first. If none answers, the client keeps all seeds.
func (c *seedChoice) choose() {
	defer close(c.chosen)

	ctx, cancel := context.WithTimeout(c.client.Context(), c.timeout)
	defer cancel()

	_, sender, err := askAny(ctx, c.client.SeedBrokers(), noTopics())
	if err != nil {
		return
	}

	_ = c.client.UpdateSeedBrokers(c.all[sender]) // the client has accepted this address before

	// askAny has asked a broker directly. Send a request through the client too, so that it learns the other brokers
	// from the response, and can outlive the chosen seed. Only that effect matters, so the result is dropped.
	request := noTopics()
	_, _ = c.client.Request(ctx, &request)
}

// restore gives the client all seeds again after a failure, because the chosen seed may be gone. The choice is not
// repeated afterward. While the search is running, restore does nothing, because the search could undo its effect.
func (c *seedChoice) restore() {
	if isClosed(c.chosen) {
		c.restoreOnce.Do(func() { _ = c.client.UpdateSeedBrokers(c.all...) })
	}
}
