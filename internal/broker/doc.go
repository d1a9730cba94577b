// Package broker derives how a subscriber behaves from its stated properties, or else from its type
// and private settings. It also provides subscriber wrappers.
//
// Start with [Traits] in transport.go, and [Inspect] in inspect.go, which derives them. Inspect reads stated properties
// in statement.go, and the unexported settings of Watermill's subscribers in private.go.
//
// Through handshake.go, the router and this library's subscribers agree on optional features when a subscription
// starts. key_order.go, pause.go and rescue.go each add one such feature. aws.go and warnings.go also check publishers.
package broker
