// Package unwrap looks through the wrappers that applications put around subscribers and publishers.
package unwrap

import "github.com/watermill-inbox/watermill-inbox/internal/introspect"

const maxDepth = 16 // ends the walk if wrappers refer to each other

// Layers returns v and the values that it wraps, outermost first. It follows a wrapper's Unwrap
// method, or else the result of [introspect.Wrapped]. T must be an interface type.
func Layers[T any](v T) (layers []T) {
	for !introspect.IsNil(v) && len(layers) < maxDepth {
		layers = append(layers, v)
		inner, hasMethod := introspect.Unwrap(v)
		if !hasMethod {
			inner, _ = introspect.Wrapped[T](v)
		}
		v = inner
	}

	return layers
}
