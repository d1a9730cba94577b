// Package stdlib imitates a release of pgx whose native connection has any type.
package stdlib

import "database/sql/driver"

type Conn[T any] struct {
	driver.ExecerContext
	connConfig string
	native     T
}

func New[T any](native T) *Conn[T] { return &Conn[T]{connConfig: "set", native: native} }

func (c *Conn[T]) Conn() T { return c.native }
