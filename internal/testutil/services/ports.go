package services

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports are chosen below Linux's ephemeral range (32768 and up), so that an outgoing connection cannot take the port
// of a server that is restarting.
const lowestPort, highestPort = 20000, 32000

// handed holds the ports that this process has allocated, with their reservations. A reservation protects a port while
// its server is starting or stopped.
var handed = struct {
	sync.Mutex
	ports map[int]net.Listener
}{ports: map[int]net.Listener{}}

// FreePort finds an unused loopback port and reserves it for this process.
func FreePort() (int, error) {
	ports, err := freePorts(1)
	if err != nil {
		return 0, err
	}
	return ports[0], nil
}

func freePorts(n int) ([]int, error) {
	handed.Lock()
	defer handed.Unlock()

	var found []int
	for range 1000 {
		if len(found) == n {
			return found, nil
		}

		port := lowestPort + rand.IntN(highestPort-lowestPort)
		if _, taken := handed.ports[port]; taken {
			continue
		}

		held, free := reserve(port)
		if !free {
			continue
		}

		listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			if held != nil {
				_ = held.Close()
			}
			continue
		}

		_ = listener.Close()
		handed.ports[port] = held
		found = append(found, port)
	}

	return nil, fmt.Errorf("services: no %d free ports between %d and %d on 127.0.0.1", n, lowestPort, highestPort)
}
