package purge

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// Retention holds the retention periods of both stores.
type Retention struct{ Processed, Stored, Forwarded, Dead time.Duration }

// A Probe measures a store's lag. A store embeds it, which makes [Lag] work on the store and its
// wrappers without an exported method.
type Probe func(context.Context, Retention) (time.Duration, error)

func (p Probe) probe() Probe { return p }

// Lag returns a function that calls the probe of store. That function returns 0 if the store has no
// probe.
func Lag[T any](store T, keep Retention) func(context.Context) (time.Duration, error) {
	return func(ctx context.Context) (time.Duration, error) {
		if s, ok := unwrap.As[interface{ probe() Probe }](store); ok && s.probe() != nil {
			return s.probe()(ctx, keep)
		}
		return 0, nil
	}
}
