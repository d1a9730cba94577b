// Package transport derives how a subscriber behaves from its stated properties, or else from its type
// and private settings. It also provides subscriber wrappers.
//
// Start with [Traits] in transport.go, and [Inspect] in inspect.go, which derives them. Inspect reads stated properties
// in statement.go, and the unexported settings of Watermill's subscribers in private.go.
//
// In the other direction, handshake.go lets this library's subscribers talk to the router. key_order.go, pause.go and
// rescue.go each add one offer to that handshake. aws.go and warnings.go also check publishers.
package transport
