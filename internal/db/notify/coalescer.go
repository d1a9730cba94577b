package notify

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

const (
	// The delay after a flush doubles between these limits while tokens keep arriving. A single
	// message is therefore announced immediately, and a steady load costs 20 flushes per second.
	minFlushDelay = 5 * time.Millisecond
	maxFlushDelay = 50 * time.Millisecond

	// maxTokens keeps a payload below PostgreSQL's limit of 8,000 bytes. It also bounds memory, since
	// queue names can come from external input.
	maxTokens = 400

	// flushOnce makes add include a token in only the next flush.
	flushOnce = 1
)

// A coalescer collects tokens and passes them to flush in the background. It runs a goroutine only
// while tokens are arriving.
//
// A token is a short string that identifies a queue. Merging the tokens of many commits saves a NOTIFY for each commit
// on the sending side, and a claim for each on the receiving side.
type coalescer struct {
	// flush receives the context of the latest add, and the distinct tokens. It receives no tokens if
	// there were more than maxTokens.
	flush     func(ctx context.Context, tokens []string)
	goroutine sync.WaitGroup // lets the owner wait for the goroutine

	mu          sync.Mutex
	ctx         context.Context // from the latest add; nil while idle, so that it retains no message
	flushesLeft map[string]int  // how many more flushes include each token
	flushed     chan struct{}   // closed after the next flush; nil while no goroutine runs
}

// add includes each token in the given number of coming flushes, and starts the goroutine if none runs. The returned
// channel is closed after the first of those flushes. Canceling ctx ends the delays between flushes, but drops no
// token. tokens must not be empty, or the channel may never be closed.
func (c *coalescer) add(ctx context.Context, times int, tokens ...string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.flushed == nil {
		c.flushesLeft = map[string]int{}
		c.flushed = make(chan struct{})
		c.goroutine.Go(c.run)
	}

	c.ctx = ctx
	for _, token := range tokens {
		// One token beyond the limit is stored, by which run recognizes the overflow.
		left, known := c.flushesLeft[token]
		if known || len(c.flushesLeft) <= maxTokens {
			c.flushesLeft[token] = max(left, times)
		}
	}

	return c.flushed
}

// run flushes until no tokens are pending.
func (c *coalescer) run() {
	delays := timeutil.Backoff(minFlushDelay, maxFlushDelay)
	for {
		ctx, tokens, flushed := c.takeNextFlush()
		if flushed == nil {
			return
		}

		// add has dropped some tokens. An empty list stands for all queues, so none of them misses its wake-up.
		if len(tokens) > maxTokens {
			tokens = nil
		}

		c.flush(ctx, tokens)
		close(flushed)
		timeutil.Sleep(ctx, delays.NextBackOff())
	}
}

// takeNextFlush returns the arguments of the next flush, and the channel to close after it. It counts that flush for
// each token, and removes the tokens that need no more. If there are no tokens, it marks the goroutine as stopped and
// returns a nil channel, and the caller must exit.
func (c *coalescer) takeNextFlush() (ctx context.Context, tokens []string, flushed chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.flushesLeft) == 0 {
		c.ctx = nil
		c.flushed = nil
		return nil, nil, nil
	}

	for token := range c.flushesLeft {
		tokens = append(tokens, token)
		c.flushesLeft[token]--
		if c.flushesLeft[token] == 0 {
			delete(c.flushesLeft, token)
		}
	}

	flushed = c.flushed
	c.flushed = make(chan struct{})
	return c.ctx, tokens, flushed
}
