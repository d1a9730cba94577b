package main

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"
)

var (
	topics    = []string{topicCharge, topicChargeResult, topicTimeout, topicReverse, topicReversalResult}
	consumers = []string{"charge", "charge_result", "timeout", "reverse", "reversal_result"}
)

// Pauses reorder the steps of the saga, and network faults hide the outcome of its remote calls.
func TestRandomInterleavingsKeepMoneyAndStockConsistent(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			f := newFixture(t)
			random := rand.New(rand.NewPCG(seed, 0))
			var orders []string
			for i := range 15 {
				orders = append(orders, fmt.Sprint(i))
				f.place(orders[i], pick(random, cardGood, cardGood, cardDeclined))
				for range 5 {
					f.disturb(random, pick(random, orders...))
				}
			}

			f.net.fault = healthy
			for _, consumer := range consumers {
				f.resume(consumer)
			}

			require.NoError(t, f.Advance(2*paymentTimeout))
			f.net.flush()

			want := map[state]payment{confirmed: chargedOnce, declined: {status: statusDeclined}, refunded: refundedOnce, canceled: voided}
			ended := map[state]int{}
			for _, id := range orders {
				current := f.state(id)
				require.True(t, current.final(), "order %s is %s", id, current)
				require.Equal(t, want[current], f.net.provider.payment(id), "order %s is %s", id, current)
				ended[current]++
			}

			require.Equal(t, ended[confirmed], f.reserved())
			t.Log(ended)
		})
	}
}

// disturb applies one random event.
func (f *fixture) disturb(random *rand.Rand, id string) {
	var err error
	switch random.IntN(12) {
	case 0:
		f.pause(pick(random, consumers...))
	case 1, 2:
		f.resume(pick(random, consumers...))
	case 3, 4:
		f.net.fault = pick(random, healthy, healthy, healthy, loseRequest, loseResponse, delayRequest)
	case 5:
		f.net.flush()
	case 6:
		f.replayDead()
	case 7:
		require.NoError(f.t, f.shop.erase(f.t.Context(), "customer-"+id))
		f.place(id, cardGood)
	case 8:
		topic := pick(random, topics...)
		if published := f.Published(topic); len(published) > 0 {
			msg := pick(random, published...)
			msg.UUID = pick(random, msg.UUID, watermill.NewULID())
			err = f.Deliver(topic, msg)
		}
	default:
		err = f.Advance(pick(random, 0, 15*time.Second, 2*time.Minute, paymentTimeout/2))
	}
	if err != nil {
		require.ErrorIs(f.t, err, errNetwork)
	}
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }
