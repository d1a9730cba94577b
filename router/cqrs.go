package router

import (
	"sync"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// cqrsHandlers records which handlers Watermill's cqrs processors have added. A processor returns nil for a message
// that it ignores, so its handlers need a stage that tells such a message from a success.
type cqrsHandlers struct {
	isCQRS sync.Map // a bool for the name of each handler that has not started yet
}

// AddingHandler records whether a processor is adding the handler. It implements logline.HandlerObserver.
//
// A name can be reported twice: Watermill logs a duplicate before rejecting it, and the application can give this
// router's logger to a second router. An ordinary handler then takes precedence, because the stage would take all its
// successes for ignored messages. Watermill's list of handlers cannot settle that, because it is read without a lock.
func (c *cqrsHandlers) AddingHandler(name string) {
	isCQRS, ok := introspect.CQRSIsAddingHandler()
	if !ok {
		return
	}

	if isCQRS {
		c.isCQRS.LoadOrStore(name, true)
	} else {
		c.isCQRS.Store(name, false)
	}
}

// take reports whether a processor has added the handler, which is starting. ok is false if its addition was not
// observed. take deletes the record, because another handler can reuse the name after this one has stopped.
func (c *cqrsHandlers) take(name string) (isCQRS, ok bool) {
	recorded, ok := c.isCQRS.LoadAndDelete(name)
	isCQRS, _ = recorded.(bool)
	return isCQRS, ok
}

// warnOfUnobservedHandler reports that the router has not seen who added the handler. Watermill logs a line for every
// handler, so this version of it has changed that line or the code that logs it.
func (h *handler) warnOfUnobservedHandler() {
	// A processor adds its handlers to the embedded router, and only an inbox can take an ignored message for processed.
	if h.plan.spec.addedThroughRouter || !h.plan.hasInbox {
		return
	}

	logline.Unreadable.Log(h.startupLogger(), h.logFields().Add(watermill.LogFields{
		"cause":  `Watermill's router has not logged "Adding handler" for this handler`,
		"detail": "The router cannot recognize cqrs handlers with this version of Watermill. If a processor ignores a retry or a replay, as after its type was renamed, the message counts as processed.",
	}))
}
