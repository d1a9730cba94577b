//go:build release

package brokers

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

// runVariable names the environment variable that turns this test binary into a consumer process. Its
// value is a run, encoded as JSON.
const runVariable = "WATERMILL_INBOX_TEST_RUN"

func TestMain(m *testing.M) {
	given := os.Getenv(runVariable)
	if given == "" {
		goleak.VerifyTestMain(m,
			goleak.IgnoreAnyFunction("github.com/rcrowley/go-metrics.(*meterArbiter).tick"), // started by sarama, never exits
			// After a broker outage, sarama's circuit breakers sleep for 10 s even if the producer is closed.
			goleak.IgnoreAnyFunction("github.com/eapache/go-resiliency/breaker.(*Breaker).timer"),
			// The Redis subscriber sleeps once more before it notices that it is closed.
			goleak.IgnoreAnyFunction("github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream.(*Subscriber).read"),
			// The Pub/Sub client notices the end of a stream only at its next tick.
			goleak.IgnoreAnyFunction("cloud.google.com/go/pubsub/v2.(*messageIterator).streamKeepAliveHandler"),
			// The proxy of the database outage keeps data that it could not deliver.
			goleak.IgnoreAnyFunction("github.com/Shopify/toxiproxy/v2/stream.(*ChanWriter).Write"),
			goleak.IgnoreAnyFunction("github.com/Shopify/toxiproxy/v2/toxics.(*ToxicStub).Run"),
		)

		return
	}

	var r run
	err := json.Unmarshal([]byte(given), &r)
	if err == nil {
		err = consume(r)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
