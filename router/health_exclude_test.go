package router_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

const readyWithoutBroker = "/readyz?exclude=broker"

// getHealth returns the response of the router's health handler.
func getHealth(r interface{ HealthHandler() http.Handler }, target string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r.HealthHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	return w
}

// benchWithPingedBroker returns a router that has not started.
func benchWithPingedBroker(t *testing.T) (*bench, *pingedBroker) {
	b := newBench(t)
	broker := newPingedBroker()
	b.AddConsumerHandler("billing", "orders", broker, doNothing)
	return b, broker
}

func TestA25_ExcludedBrokerDoesNotFailReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, broker := benchWithPingedBroker(t)
		require.Equal(t, "the router has not started\n", getHealth(b, readyWithoutBroker).Body.String())

		testutil.Run(t, b)
		broker.fail(errBrokerDown)
		require.Equal(t, http.StatusOK, getHealth(b, readyWithoutBroker).Code)
		require.Zero(t, broker.pings.Load())

		for range 3 {
			require.Equal(t, http.StatusServiceUnavailable, getHealth(b, "/readyz").Code)
			require.Equal(t, http.StatusOK, getHealth(b, readyWithoutBroker).Code)
		}
		require.Equal(t, 1, b.log.Count("info", "WARNING: the router is not ready"), "the log does not alternate")

		require.NoError(t, b.Close())
		require.Equal(t, http.StatusServiceUnavailable, getHealth(b, readyWithoutBroker).Code)
	})
}

func TestA25_HungBrokerDoesNotDelayReadinessWithoutIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, broker := benchWithPingedBroker(t)
		testutil.Run(t, b)

		recovered := make(chan struct{})
		defer close(recovered)
		broker.onPing(func() error {
			<-recovered
			return nil
		})

		go getHealth(b, "/readyz")
		synctest.Wait()
		require.EqualValues(t, 1, broker.pings.Load())

		// The bubble's clock advances only if the request waits.
		began := time.Now()
		require.Equal(t, http.StatusOK, getHealth(b, readyWithoutBroker).Code)
		require.Zero(t, time.Since(began))
	})
}

func TestA25_UnknownExclusionIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, broker := benchWithPingedBroker(t)
		testutil.Run(t, b)

		for _, query := range []string{"exclude=brokers", "exclude=", "exclude=broker&exclude=database"} {
			response := getHealth(b, "/readyz?"+query)
			require.Equal(t, http.StatusBadRequest, response.Code, query)
			require.Contains(t, response.Body.String(), "use /readyz or /readyz?exclude=broker")
		}

		require.Zero(t, broker.pings.Load())
		require.Equal(t, http.StatusOK, getHealth(b, "/livez?exclude=brokers").Code, "a typo must not restart the process")
	})
}
