package purge

import (
	"context"
	"time"
)

// Retention holds the retention periods of both stores.
type Retention struct{ Processed, Stored, Forwarded, Dead time.Duration }

// A Probe measures a store's lag.
type Probe func(context.Context, Retention) (time.Duration, error)
