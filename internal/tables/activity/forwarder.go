package activity

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StartStandalone writes the heartbeats of a forwarder without a router, until stop is called. They
// need migration 8, because a heartbeat without a report would describe a router.
func StartStandalone(work *uow.UnitOfWork, logger watermill.LoggerAdapter) (stop func()) {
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
