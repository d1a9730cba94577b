package wakeup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

func TestB12_SubscriptionMatchesATopicInEitherSpelling(t *testing.T) {
	for _, test := range []struct {
		filter, topic string
		matches       bool
	}{
		{filter: "orders", topic: "refunds"},
		{filter: "orders", topic: "", matches: true},
		{filter: "aufträge", topic: "aufträge", matches: true},
		{filter: "aufträge", topic: storage.EscapeASCII("aufträge"), matches: true},
	} {
		assert.Equal(t, test.matches, matchesTopic(test.filter, test.topic), "%+v", test)
	}
}

func TestB11_NewKeyedRetryResumesTheChecksOfItsConsumerOnly(t *testing.T) {
	var listeners Listeners
	billing := listeners.Add(t.Context(), "billing", "", nil, nil)
	shipping := listeners.Add(t.Context(), "shipping", "", nil, nil)
	billing.noKeyedRetries.Store(true)
	shipping.noKeyedRetries.Store(true)

	listeners.NoteKeyedRetry("billing")

	assert.False(t, billing.noKeyedRetries.Load())
	assert.True(t, shipping.noKeyedRetries.Load())
}

func TestB6_AlarmWithoutSubscriptionsDropsThePassedTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a alarm

		for range 10 {
			a.add(time.Second)
			time.Sleep(time.Minute)
		}

		assert.Empty(t, a.later)
	})
}
