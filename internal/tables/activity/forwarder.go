package activity

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StartStandalone writes the heartbeats of a forwarder without a router, until stop is called. The console uses
// them to show whether any process publishes the outbox.
//
// Only the [Report] that accompanies a heartbeat says that it comes from such a forwarder, and migration 8 adds the
// table of reports. Without that migration nothing is written, because readers would take the heartbeat for a
// router's.
func StartStandalone(work *uow.UnitOfWork, logger watermill.LoggerAdapter) (stop func()) {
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
	return reporter.Start()
}
