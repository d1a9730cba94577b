//go:build !linux

package services

import "net"

// reserve does nothing on this platform. Ports are chosen at random, so collisions are rare.
func reserve(int) (held net.Listener, free bool) { return nil, true }
