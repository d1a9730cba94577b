// Package delivery carries the state of one delivery between the subscriber, the middlewares and
// the store. The state travels in the message's context, because the application's middlewares run
// between these layers.
//
// Start with [Delivery] in delivery.go, then read identity.go for the message's key and result.go for its outcome.
// The other files each hold what two layers exchange about one subject:
//
//   - From a subscriber to the stages: broker_info.go for a broker's message, and stored.go for a row of the inbox.
//   - From the stages to the inbox store: store.go, queueing.go, lanes.go, intake.go and dead_hook.go.
//   - From a running handler to the stores that it calls: handling.go, effects.go, tenant.go, correlation.go,
//     reply.go and options.go.
//   - Between the stages: pause.go, halt.go, doubt.go, deadline.go, backlog.go, snapshot.go and summary.go.
//   - The contexts that carry all this: context.go and context_*.go.
package delivery
