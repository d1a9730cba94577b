package logline_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

// totals returns the number of error lines, and the number of failures that they represent.
func totals(log *watermill.CaptureLoggerAdapter) (totals [2]int) {
	synctest.Wait()
	for _, line := range log.Captured()[watermill.ErrorLogLevel] {
		count, _ := line.Fields["count"].(int)
		totals[0], totals[1] = totals[0]+1, totals[1]+max(1, count)
	}
	return totals
}

var failed = logline.Error{Event: "failed", Message: "Failed"}

func TestE12_RepeatsAreSummarized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := watermill.NewCaptureLogger()
		logger := new(logline.Policy).Attach(logline.Summarizing(log))
		fail := func(consumer, text string, n int) {
			for i := range n {
				failed.LogRepeating(logger, fmt.Errorf("order %d: %s", i, text), watermill.LogFields{"consumer": consumer})
			}
		}
		fail("billing", "timeout", 100)
		require.Equal(t, [2]int{10, 10}, totals(log))
		require.Len(t, log.Captured()[watermill.DebugLogLevel], 90)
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
		log := watermill.NewCaptureLogger()
		logger := logline.Summarizing(log)
		for i := range 1000 {
			name := strings.Map(func(digit rune) rune { return digit - '0' + 'g' }, fmt.Sprint(i))
			failed.LogRepeating(logger, errors.New("no such customer: "+name), watermill.LogFields{"consumer": "billing"})
		}
		time.Sleep(10 * time.Second)
		require.Equal(t, [2]int{100 + 10 + 1, 1000}, totals(log))
	})
}
