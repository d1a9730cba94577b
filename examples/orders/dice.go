package main

import (
	"hash/fnv"
	"math/rand/v2"
	"sync"
)

// dice is the source of randomness for duplicate deliveries and handler failures. A roll depends
// only on the seed, the kind of decision, the message, and the number of earlier rolls for that
// decision and message. Goroutine scheduling has no influence, so the same seed affects the same
// messages.
type dice struct {
	seed  uint64
	mu    sync.Mutex
	rolls map[uint64]uint64 // number of earlier rolls, by the hash of the decision and the message
}

func newDice(seed uint64) *dice { return &dice{seed: seed, rolls: map[uint64]uint64{}} }

// roll returns a number in [0, 1) for the decision named by what. It identifies the message by its
// payload, because message IDs differ in every run.
func (d *dice) roll(what string, payload []byte) float64 {
	hash := fnv.New64a()
	_, _ = hash.Write(append([]byte(what+"\x00"), payload...))
	key := hash.Sum64()

	d.mu.Lock()
	d.rolls[key]++
	times := d.rolls[key]
	d.mu.Unlock()

	return rand.New(rand.NewPCG(d.seed^key, times)).Float64()
}
