package router

// SubscriberName returns the name of the subscriber inside the application's wrappers, or "" if it
// is unknown. [middleware.Telemetry] derives a span's messaging.system from it.
func (h *handler) SubscriberName() string { return h.plan.transport.Name }
