package health

// ForwarderOutage returns the publish error of an *outboxstore.Forwarder that considers its broker
// unavailable, and otherwise nil. Package outboxstore sets it, which keeps that state out of its
// public API.
var ForwarderOutage func(forwarder any) error
