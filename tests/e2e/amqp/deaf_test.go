//go:build extended

package amqp_test

import (
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// heartbeat is an AMQP heartbeat frame.
var heartbeat = []byte{8, 0, 0, 0, 0, 0, 0, 0xCE}

// newDeaf starts a proxy for a broker. While deaf is set, the proxy sends heartbeats but drops all other traffic. This
// is how RabbitMQ appears to publishers during a memory or disk alarm.
func newDeaf(t testing.TB, address string) (deaf *atomic.Bool, through string) {
	u, err := url.Parse(address)
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	deaf = new(atomic.Bool)
	host := u.Host
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { between(client, host, deaf) })
		}
	})

	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		serving.Wait()
	})

	u.Host = listener.Addr().String()
	return deaf, u.String()
}

// between relays traffic between the client and the broker until either disconnects.
func between(client net.Conn, host string, deaf *atomic.Bool) {
	broker, err := net.Dial("tcp", host)
	if err != nil {
		_ = client.Close()
		return
	}

	said := listen(broker)
	heard := listen(client)
	beat := time.NewTicker(time.Millisecond)
	defer beat.Stop()

	for open := true; open && err == nil; {
		var frames []byte
		to := client
		select {
		case frames, open = <-said:
		case frames, open = <-heard:
			to = broker
		case <-beat.C:
			if deaf.Load() {
				_, err = client.Write(heartbeat)
			}
			continue
		}

		if !deaf.Load() {
			_, err = to.Write(frames)
		}
	}

	for conn, rest := range map[net.Conn]<-chan []byte{client: heard, broker: said} {
		_ = conn.Close()
		for range rest { // drain, so that the reading goroutine exits
		}
	}
}

func listen(conn net.Conn) <-chan []byte {
	frames := make(chan []byte)
	go func() {
		defer close(frames)

		for {
			buffer := make([]byte, 4096)
			n, err := conn.Read(buffer)
			if err != nil {
				return
			}
			frames <- buffer[:n]
		}
	}()

	return frames
}
