//go:build extended

package amqp_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

// The server disconnects while the client keeps sending. goleak.VerifyTestMain detects any leaked goroutines.
func TestProxyOfAServerThatIsGoneLeaksNothing(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	_, through := proxytest.NewURL(t, "tcp://"+server.Addr().String())
	client, err := net.Dial("tcp", strings.TrimPrefix(through, "tcp://"))
	require.NoError(t, err)

	connection, err := server.Accept()
	require.NoError(t, err)
	require.NoError(t, connection.Close())
	require.NoError(t, server.Close())

	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for err := error(nil); err == nil; {
			_, err = client.Write(make([]byte, 1<<16))
		}
	}()

	require.NoError(t, client.SetWriteDeadline(time.Now().Add(time.Second)))
	<-sent
	require.NoError(t, client.Close())
}
