package halfopen

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// answeringPool reaches a server that responds.
type answeringPool struct{ Pool }

func (answeringPool) CloseEnded()  {}
func (answeringPool) DiscardIdle() {}
func (answeringPool) Direct(_ context.Context, use func(Query) error) error {
	return use(func(string) ([]string, error) { return nil, nil })
}

// waitingConn waits for the server until it is closed.
type waitingConn chan struct{}

func (c waitingConn) AwaitResponse()  { <-c }
func (waitingConn) CloseSocket() bool { return true }

func TestA19_VerdictDoesNotRenewItsEvidence(t *testing.T) {
	for name, test := range map[string]struct {
		kind     Kind
		sessions Sessions
		renews   bool
	}{
		"no list":               {Listed, nil, false},
		"no list, opaque call":  {Opaque, nil, false},
		"hidden session":        {Opaque, Sessions{"hidden": {}}, false},
		"call that cannot hide": {Listed, Sessions{"hidden": {}}, true},
		"empty list":            {Opaque, Sessions{}, true},
		"lost BEGIN":            {Instant, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := NewMonitor(answeringPool{}, Server{List: func(Query) Sessions { return test.sessions }})
				conn := make(waitingConn)
				w := m.Watch(t.Context(), conn)
				defer func() { w.Stop(); close(conn) }()

				w.SetKind(test.kind)
				time.Sleep(time.Second)
				m.Suspect()
				fault := time.Now()

				time.Sleep(8 * Interval)
				require.ErrorIs(t, m.Err(), ErrUnresponsive)
				require.True(t, w.Closed())
				require.Equal(t, test.renews, m.hadFaultSince(fault))
			})
		})
	}
}
