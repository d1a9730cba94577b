package logline

import "github.com/ThreeDotsLabs/watermill"

// Watermill's router has no hook for a new handler. It only logs a line, which this file turns into a call.

// A HandlerObserver learns of the handlers that are added to Watermill's router.
type HandlerObserver interface {
	// AddingHandler runs in the goroutine of the router's AddHandler, before the router has the handler.
	AddingHandler(name string)
}

// ObservingHandlers returns a logger for Watermill's router, which behaves like logger and also calls observer. logger
// must come from [Policy.Attach]. Loggers that are derived from the result do not call observer.
func ObservingHandlers(logger watermill.LoggerAdapter, observer HandlerObserver) watermill.LoggerAdapter {
	l, ok := logger.(policyLogger)
	if !ok {
		return logger
	}

	l.handlerObserver = observer
	return l
}

// notifyIfAddingHandler calls the observer if the line is the one that Watermill's router logs for a new handler.
func (l policyLogger) notifyIfAddingHandler(message string, fields watermill.LogFields) {
	if l.handlerObserver == nil || message != "Adding handler" {
		return
	}

	if name, ok := fields["handler_name"].(string); ok {
		l.handlerObserver.AddingHandler(name)
	}
}
