package broker

// QueuesInMemory reports whether the subscriber is or wraps a GoChannel or a FanOut. No broker has their unacked
// messages, so those are lost when the process ends.
func (t *Traits) QueuesInMemory() bool { return t.Name == goChannelName || t.IsFanOut }
