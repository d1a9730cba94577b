package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
)

// A11: a closing AMQP channel yields a short burst of empty messages. An empty message that keeps arriving
// was really published.
func TestA11_EmptyMessageThatComesAgainAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for subscriber, few := range map[string]int{"amqp.Subscriber": 100, "own.Subscriber": 10} {
			var c broker.EmptyCounter
			for range 3 {
				for range few {
					assert.False(t, c.CountAndCheckReal(subscriber))
				}
				time.Sleep(2 * time.Minute)
			}

			for range few {
				assert.False(t, c.CountAndCheckReal(subscriber))
			}

			assert.True(t, c.CountAndCheckReal(subscriber))
		}
	})
}
