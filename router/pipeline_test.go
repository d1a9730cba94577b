package router_test

import (
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A12: the router and middleware.Chain run the same stages in the same order.
func TestA12_OrderIsThatOfChain(t *testing.T) {
	layers := make(chan []string, 1)
	handler := func(*message.Message) ([]*message.Message, error) {
		layers <- middlewaresOnStack()
		return nil, nil
	}

	deadLetter := router.DeadLetter{Topic: "dead", Publisher: fake.Failing(errHopeless)}
	b := newBench(t, func(c *router.Config) { c.DeadLetter = deadLetter })
	b.AddHandler("h", "in", b.subscriber(), "out", nil, handler)

	stop := testutil.Run(t, b)
	b.publish(t, "in", "m")
	got := testutil.Receive(t, "the handler's call stack", layers)
	stop()

	chain, err := middleware.Chain(middleware.ChainConfig{
		Inbox: b.inbox, Outbox: b.outbox, DeadLetterTopic: deadLetter.Topic, DeadLetterPublisher: deadLetter.Publisher,
		Consumer: func(*message.Message) string { return "plain" },
		Retry:    middleware.RetryConfig{Tries: 1}, // matches the bench's router
	})
	require.NoError(t, err)

	plain := message.HandlerFunc(handler)
	for _, m := range slices.Backward(chain) {
		plain = m(plain)
	}

	_, err = plain(message.NewMessageWithContext(t.Context(), "m", nil))
	require.NoError(t, err)

	// The router names consumers itself, and checks its database at startup, so it lacks those two stages of a chain.
	want := slices.DeleteFunc(testutil.Receive(t, "the handler's call stack", layers), func(file string) bool {
		return strings.HasPrefix(file, "chain.go:") || strings.HasPrefix(file, "chain_database.go:")
	})
	require.Contains(t, want[0], "settle.go:")
	require.Contains(t, want[len(want)-1], "placement.go:")
	require.Equal(t, slices.Compact(want), got)
}

// middlewaresOnStack returns the files and lines of the stages on the call stack, outermost first.
func middlewaresOnStack() (files []string) {
	var callers [256]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		dir, file := path.Split(frame.File)

		isStage := path.Base(dir) == "middleware" || path.Base(dir) == "pipeline" || strings.Contains(dir, "/internal/stage/")
		isWatermills := strings.HasSuffix(dir, "/message/router/middleware/")
		if isStage && !isWatermills {
			files = append(files, fmt.Sprint(file, ":", frame.Line))
		}
	}

	slices.Reverse(files)
	return slices.Compact(files)
}
