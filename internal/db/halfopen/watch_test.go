package halfopen

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// idleConn never waits for the server.
type idleConn struct{}

func (idleConn) AwaitResponse()    {}
func (idleConn) CloseSocket() bool { return true }

func TestA8_CancellationClosesTheSocketUntilTheWatchStops(t *testing.T) {
	const wait, register, cancel, stop = "wait", "register", "cancel", "stop"
	for name, test := range map[string]struct {
		steps  []string
		closed bool
	}{
		"canceled early":         {[]string{register, cancel, wait}, true},
		"canceled late":          {[]string{register, wait, cancel}, true},
		"registered late":        {[]string{wait, register, cancel}, true},
		"never canceled":         {[]string{register, wait}, false},
		"answered quickly":       {[]string{register, cancel, stop, wait}, false},
		"canceled after release": {[]string{register, wait, stop, cancel}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancelCtx := context.WithCancel(t.Context())
				defer cancelCtx()

				w := new(Monitor).Watch(context.Background(), idleConn{})
				defer w.Stop()

				do := map[string]func(){
					wait: func() { time.Sleep(Interval / 2) }, register: func() { w.CloseOnCancel(ctx) }, cancel: cancelCtx, stop: w.Stop,
				}
				for _, step := range test.steps {
					do[step]()
					synctest.Wait()
				}

				require.Equal(t, test.closed, w.Closed())
			})
		})
	}
}
