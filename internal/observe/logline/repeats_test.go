package logline_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// counter counts lines. Watermill's capturing logger cannot be read while a timer logs.
type counter struct {
	watermill.NopLogger
	errors, failures, debug atomic.Int64
}

func (c *counter) Error(_ string, _ error, fields watermill.LogFields) {
	count, _ := fields["count"].(int)
	c.errors.Add(1)
	c.failures.Add(int64(max(1, count)))
}

func (c *counter) Debug(string, watermill.LogFields) { c.debug.Add(1) }

// totals returns the number of error lines, and the number of failures that they represent.
func totals(log *counter) [2]int {
	synctest.Wait()
	return [2]int{int(log.errors.Load()), int(log.failures.Load())}
}

var failed = logline.Error{Event: "failed", Message: "Failed"}

func TestE12_RepeatsAreSummarized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(counter)
		logger := new(logline.Policy).Attach(logline.Summarizing(log))
		fail := func(consumer, text string, n int) {
			for i := range n {
				failed.LogRepeating(logger, fmt.Errorf("order %d: %s", i, text), watermill.LogFields{"consumer": consumer})
			}
		}

		fail("billing", "timeout", 100)
		require.Equal(t, [2]int{10, 10}, totals(log))
		require.EqualValues(t, 90, log.debug.Load())

		fail("billing", "declined", 1)
		fail("mail", "timeout", 1)
		require.Equal(t, [2]int{12, 12}, totals(log), "other errors and consumers are not hidden")

		time.Sleep(10 * time.Second)
		require.Equal(t, [2]int{13, 102}, totals(log))

		fail("billing", "timeout", 100)
		time.Sleep(10 * time.Second)
		require.Equal(t, [2]int{14, 202}, totals(log), "a lasting outage logs one line per period")

		time.Sleep(10 * time.Second)
		fail("billing", "timeout", 15)
		require.Equal(t, [2]int{24, 212}, totals(log), "a quiet period ends the group")

		logline.Flush(logger)
		require.Equal(t, [2]int{25, 217}, totals(log))

		time.Sleep(time.Minute)
		require.Equal(t, [2]int{25, 217}, totals(log))
	})
}

func TestE12_DistinctErrorsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(counter)
		logger := logline.Summarizing(log)
		for i := range 1000 {
			name := strings.Map(func(digit rune) rune { return digit - '0' + 'g' }, fmt.Sprint(i))
			failed.LogRepeating(logger, errors.New("no such customer: "+name), watermill.LogFields{"consumer": "billing"})
		}
		time.Sleep(10 * time.Second)
		require.Equal(t, [2]int{100 + 10 + 1, 1000}, totals(log))
	})
}
