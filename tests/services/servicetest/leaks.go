package servicetest

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

// VerifyTestMain runs a package's tests, stops the server of [SharedRabbitMQ], and fails if a goroutine is left.
// Those of a [Proxy] do not count: toxiproxy reads on from a client whose server is gone, and what it has read then waits
// for ever to be taken.
func VerifyTestMain(m *testing.M) {
	goleak.VerifyTestMain(sharing{m},
		goleak.IgnoreAnyFunction("github.com/Shopify/toxiproxy/v2/stream.(*ChanWriter).Write"),
		goleak.IgnoreAnyFunction("github.com/Shopify/toxiproxy/v2/toxics.(*ToxicStub).Run"),
		// After discarding a connection, pgxpool sleeps for 500 ms even if the pool is closed. goleak waits less than that.
		goleak.IgnoreAnyFunction("github.com/jackc/pgx/v5/pgxpool.(*Pool).triggerHealthCheck.func1"),
	)
}

// sharing is a package's tests, and the end of [SharedRabbitMQ].
type sharing struct{ *testing.M }

func (s sharing) Run() int {
	code := s.M.Run()
	if shared.running == nil {
		return code
	}
	if err := shared.running.Stop(); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err)
		return max(code, 1)
	}
	return code
}
