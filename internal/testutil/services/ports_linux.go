package services

import (
	"fmt"
	"net"
)

// reserve prevents other test processes from choosing port before its server listens, which can take RabbitMQ a
// minute. The reservation is an abstract socket, which the kernel releases when this process exits.
func reserve(port int) (held net.Listener, free bool) {
	held, err := net.Listen("unix", fmt.Sprintf("@watermill-inbox-port-%d", port))
	return held, err == nil
}
