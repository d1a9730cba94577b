package activity

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// StartStandalone writes the heartbeats of a forwarder without a router, until stop is called. They
// need migration 8, because a heartbeat without a report would describe a router.
func StartStandalone(work *uow.UnitOfWork, logger watermill.LoggerAdapter) (stop func()) {
	return Reporter{
		Work: work, Logger: logger, Name: "Standalone forwarder", Forwards: true, standalone: true,
		Started: func(context.Context) bool { return true }, Consumers: func() []string { return nil },
	}.Start()
}
