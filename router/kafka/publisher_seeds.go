package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A seed broker is an address from Brokers, through which the client discovers the cluster.

// seedSelector limits a client to the seed broker that answers first, until a call fails. The client takes
// turns among its seeds, and a seed that does not answer would use up a message's timeout.
type seedSelector struct {
	client   *kgo.Client
	allSeeds []string // the configured addresses, in the order of client.SeedBrokers
	timeout  time.Duration

	selectOnce, restoreOnce sync.Once
	selectionDone           chan struct{} // closed when the search has ended, even if no seed has answered
}

func newSeedSelector(client *kgo.Client, timeout time.Duration) *seedSelector {
	return &seedSelector{
		client:        client,
		allSeeds:      client.OptValue(kgo.SeedBrokers).([]string),
		timeout:       timeout,
		selectionDone: make(chan struct{}),
	}
}

// awaitSelection returns when the search for a seed has ended or ctx is canceled. A single seed needs no selection. The
// first call starts the search in a goroutine, so that canceling one caller does not end the search for the others.
func (c *seedSelector) awaitSelection(ctx context.Context) {
	if len(c.allSeeds) == 1 || isClosed(c.selectionDone) {
		return
	}
	c.selectOnce.Do(func() { go c.selectFastest() })
	select {
	case <-c.selectionDone:
	case <-ctx.Done():
	}
}

// selectFastest limits the client to the seed that answers first. If none answers, the client keeps all seeds.
func (c *seedSelector) selectFastest() {
	defer close(c.selectionDone)

	ctx, cancel := context.WithTimeout(c.client.Context(), c.timeout)
	defer cancel()

	_, sender, err := requestFromAnyBroker(ctx, c.client.SeedBrokers(), clusterMetadataRequest())
	if err != nil {
		return
	}

	_ = c.client.UpdateSeedBrokers(c.allSeeds[sender]) // the client has accepted this address before

	// requestFromAnyBroker has asked a broker directly. Send a request through the client too, so that it learns the
	// other brokers from the response, and can outlive the selected seed. Only that effect matters, so the result is
	// dropped.
	request := clusterMetadataRequest()
	_, _ = c.client.Request(ctx, &request)
}

// restoreAllSeeds gives the client all seeds again after a failure, because the selected seed may be gone. The
// selection is not repeated afterward. While the search is running, restoreAllSeeds does nothing, because the search
// could undo its effect.
func (c *seedSelector) restoreAllSeeds() {
	if isClosed(c.selectionDone) {
		// The error can be dropped, because the client has accepted these addresses before.
		c.restoreOnce.Do(func() { _ = c.client.UpdateSeedBrokers(c.allSeeds...) })
	}
}
