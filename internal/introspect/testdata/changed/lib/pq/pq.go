// Package pq imitates a release of lib/pq that has renamed its socket.
package pq

import (
	"bufio"
	"database/sql/driver"
	"net"
)

type Conn struct {
	driver.Conn
	driver.ExecerContext
	socket net.Conn
	buf    *bufio.Reader
	pid    int
}
