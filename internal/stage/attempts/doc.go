// Package attempts decides what happens to a message after a failure: an immediate retry, a nack, a hold, a delayed
// retry or the dead state. It also stores the messages that must wait before they run, as behind a failed one.
//
// It has three stages, outermost first: [Stage] counts failed deliveries, [DeadLetter] publishes them, and [Retry] reruns
// the handler within one delivery. To follow a delivery through Stage, read these files:
//
//   - executor.go has the steps before and after the handler.
//   - executor_failure.go collects the facts about a failure.
//   - decision.go decides, with the backoffs of policy.go.
//   - writer.go stores the decision, and hold.go waits with the delivery unacked.
//
// Most other files have one special case each, which their first comment describes.
package attempts
