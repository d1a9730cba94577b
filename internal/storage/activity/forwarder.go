package activity

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StartStandalone writes the heartbeats of a forwarder without a router, until stop is called. See [Reporter.Start].
func StartStandalone(ctx context.Context, work *uow.UnitOfWork, logger watermill.LoggerAdapter) (stop func()) {
	// A standalone forwarder has no startup to wait for, and runs no consumers.
	reporter := Reporter{
		Work:       work,
		Logger:     logger,
		Name:       "Standalone forwarder",
		Started:    func(context.Context) bool { return true },
		Consumers:  func() []string { return nil },
		Forwards:   true,
		standalone: true,
	}
	return reporter.Start(ctx)
}
