package storage

// Unclaiming is the context key that makes Release undo the attempts that the claims have counted.
// It travels in the context so that it passes through wrappers of the store.
type Unclaiming struct{}
