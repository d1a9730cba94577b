// Package unwrap looks through the wrappers that applications put around stores and subscribers.
package unwrap

import "github.com/watermill-inbox/watermill-inbox/internal/base/introspect"

const maxDepth = 16 // ends the walk if wrappers refer to each other

// Layers returns v and the values that it wraps, outermost first. It follows a wrapper's Unwrap
// method, or else the result of [introspect.Wrapped]. T must be an interface type.
//
// Use it to inspect the wrapped values, for example to recognize a transport. Use [As] to call a wrapped store.
func Layers[T any](v T) []T { return walk(v, func(T) bool { return true }) }

// As finds an optional interface I, such as support for pauses, that an application's wrapper may hide. It returns
// store if that implements I, and otherwise the first wrapped store that does.
//
// Calls on the result bypass the wrappers. Unlike [Layers], As therefore looks only inside a wrapper that has an
// Unwrap method, or that [introspect.PassesThrough] finds safe to bypass.
func As[I, T any](store T) (found I, ok bool) {
	for _, layer := range walk(store, introspect.PassesThrough[T]) {
		found, ok = any(layer).(I)
		if ok {
			break
		}
	}
	return found, ok
}

// walk returns v and the values that it wraps, outermost first. It always follows an Unwrap method, and stops if that
// returns nil. For a wrapper without that method, it reads the wrapped value from the fields, but only if follow
// returns true for the wrapper.
func walk[T any](v T, follow func(T) bool) (layers []T) {
	for !introspect.IsNil(v) && len(layers) < maxDepth {
		layers = append(layers, v)
		inner, hasMethod := introspect.Unwrap(v)
		if !hasMethod && follow(v) {
			inner, _ = introspect.Wrapped[T](v)
		}
		v = inner
	}

	return layers
}
