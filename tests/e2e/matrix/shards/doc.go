// Package shards tests examples/shards and the procedures in its README. Its tests need the
// build tag matrix.
package shards
