package throttle

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// bucket is the stored usage that replicas share.
type bucket struct {
	used    float64
	elapsed time.Duration
}

// claim starts up to wanted messages after a wait, and returns their number.
func (b *bucket) claim(rule Rule, wait time.Duration, wanted int) int {
	b.elapsed += wait
	u := usage{rule: rule}
	u.restore(b.used, b.elapsed.Microseconds())
	u.addStarts(min(wanted, u.freeTokens()))
	if u.needsSaving() {
		*b = bucket{used: u.tokensToSave()}
	}
	return u.started
}

func TestMixedRulesStayWithinTheMoreGenerous(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		draw := func() Rule {
			return Rule{Starts: 1 + random.IntN(99), Per: time.Second << random.IntN(5), Burst: random.IntN(1 << random.IntN(8))}
		}

		var b bucket
		run := func(rate, burst float64, rules ...Rule) {
			ahead := 0.0 // the most starts beyond the rate in any period that ends now
			for range 300 {
				wait := time.Duration(random.IntN(1<<random.IntN(11))) * time.Millisecond
				n := b.claim(rules[random.IntN(len(rules))], wait, 1<<random.IntN(7))
				ahead = max(0, ahead-rate*wait.Seconds()) + float64(n)
				if n < 0 || ahead > burst+1e-6 {
					t.Fatalf("seed %d: %d starts are %f ahead of the rate of %+v", seed, n, ahead, rules)
				}
			}
		}

		before := draw()
		after := draw()
		run(max(before.perSecond(), after.perSecond()), math.Ceil(max(before.burst(), after.burst())), before, after)
		run(after.perSecond(), after.burst(), after)
	}
}

func TestRaisedRateIsReachedAfterALargerBurst(t *testing.T) {
	b := bucket{used: 10_000}
	starts := 0
	for range 10 * time.Second / accumulationTime {
		starts += b.claim(Rule{Starts: 35}, accumulationTime, maxStartsPerClaim)
	}
	require.Equal(t, 350, starts)
}
