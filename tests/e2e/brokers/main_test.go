package brokers

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

// runVariable makes a process of this test's binary one that handles the orders of a run, which it describes.
const runVariable = "WATERMILL_INBOX_TEST_RUN"

func TestMain(m *testing.M) {
	given := os.Getenv(runVariable)
	if given == "" {
		goleak.VerifyTestMain(m,
			goleak.IgnoreAnyFunction("github.com/rcrowley/go-metrics.(*meterArbiter).tick"), // Sarama's, for ever
			// After a broker outage, sarama's circuit breakers sleep for 10 s even if the producer is closed.
			goleak.IgnoreAnyFunction("github.com/eapache/go-resiliency/breaker.(*Breaker).timer"),
			// It sleeps once more before it sees that it is to end.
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
