// Package backend lets the library's packages call each other without exporting more names.
//
// A public type embeds a [Handle], through an unexported alias, and its constructor sets that handle.
// Other packages read it with [Of]. Applications cannot, because they cannot import this package. The alias makes
// the embedded field unexported, as in inboxstore:
//
//	type subscriberHandle = backend.Handle[subscriberAPI]
package backend

// A Handle holds the internal API of the type that embeds it.
type Handle[T any] struct{ api T }

// New returns the handle for api.
func New[T any](api T) Handle[T] { return Handle[T]{api: api} }

// backend is promoted to the embedding type, which thereby implements [Owner]. It is unexported, so it adds nothing to
// that type's public API.
func (h Handle[T]) backend() T { return h.api }

// An Owner is a type that embeds a [Handle].
type Owner[T any] interface{ backend() T }

// Of returns the internal API of owner.
func Of[T any](owner Owner[T]) T { return owner.backend() }

// setBackend is promoted to a pointer to the embedding type, like backend.
func (h *Handle[T]) setBackend(api T) { h.api = api }

// Set replaces the value in the handle that owner embeds. It gives a public struct a field that only the library can set.
func Set[T any](owner interface{ setBackend(T) }, api T) { owner.setBackend(api) }
