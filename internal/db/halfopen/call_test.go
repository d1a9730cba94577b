package halfopen

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestA19_WhenAnOverdueCallEnds(t *testing.T) {
	const never = 0
	listing := func(s Sessions) serverCheck { return serverCheck{responded: true, sessions: s} }
	idle := listing(Sessions{})
	busy := listing(Sessions{"a": {time.Second, true, false}})

	unlisted := listing(nil)
	down := serverCheck{}
	hidden := listing(Sessions{"hidden": {}})
	for name, tc := range map[string]struct {
		call              overdueCall
		canceled          bool
		checks            []serverCheck // the last one repeats
		notReadyAt, endAt int           // the number of checks
	}{
		"slow statement":            {checks: []serverCheck{busy}, notReadyAt: never, endAt: never},
		"slow beside a fault":       {call: overdueCall{poolHadFault: true}, checks: []serverCheck{busy}, notReadyAt: never, endAt: never},
		"locked beside a fault":     {call: overdueCall{poolHadFault: true}, checks: []serverCheck{listing(Sessions{"a": {0, true, true}})}, notReadyAt: 6, endAt: never},
		"lost statement":            {checks: []serverCheck{idle}, notReadyAt: 2, endAt: 6},
		"lost response":             {checks: []serverCheck{busy, busy, busy, busy, busy, busy, idle}, notReadyAt: 8, endAt: 8},
		"older report":              {checks: []serverCheck{listing(Sessions{"a": {time.Hour, true, false}})}, notReadyAt: 2, endAt: 6},
		"other short transactions":  {checks: []serverCheck{busy, listing(Sessions{"b": {0, true, false}})}, notReadyAt: 3, endAt: 6},
		"lost BEGIN":                {call: overdueCall{kind: Instant}, checks: []serverCheck{busy}, notReadyAt: 2, endAt: 2},
		"BEGIN at a busy pooler":    {call: overdueCall{kind: Instant}, checks: []serverCheck{down}, notReadyAt: never, endAt: never},
		"long failover":             {checks: []serverCheck{down, down, down, down, down, down, idle}, notReadyAt: 8, endAt: 8},
		"no list":                   {checks: []serverCheck{unlisted}, notReadyAt: never, endAt: never},
		"no list beside a fault":    {call: overdueCall{poolHadFault: true}, checks: []serverCheck{unlisted}, notReadyAt: 2, endAt: 6},
		"extended timeout":          {call: overdueCall{timeout: time.Minute}, checks: []serverCheck{idle}, notReadyAt: 2, endAt: 12},
		"hidden session":            {checks: []serverCheck{hidden}, notReadyAt: never, endAt: never},
		"hidden beside a fault":     {call: overdueCall{poolHadFault: true}, checks: []serverCheck{hidden}, notReadyAt: 2, endAt: 6},
		"call that cannot hide":     {call: overdueCall{kind: Listed}, checks: []serverCheck{hidden}, notReadyAt: 2, endAt: 6},
		"canceled during an outage": {canceled: true, checks: []serverCheck{down}, notReadyAt: never, endAt: 2},
		"canceled slow statement":   {canceled: true, checks: []serverCheck{busy}, notReadyAt: never, endAt: 6},
	} {
		t.Run(name, func(t *testing.T) {
			c := tc.call
			notReadyAt := never
			endAt := never
			c.timeout = max(c.timeout, defaultCallTimeout())

			for n := 1; n < 100 && endAt == never; n++ {
				c.waited += Interval
				if tc.canceled {
					c.checksSinceCancel++
				}

				c.addCheck(tc.checks[min(n, len(tc.checks))-1], c.waited)
				if c.failsReadiness() && notReadyAt == never {
					notReadyAt = n
				}
				if c.mustCloseSocket() {
					endAt = n
				}
			}

			require.Equal(t, tc.notReadyAt, notReadyAt)
			require.Equal(t, tc.endAt, endAt)
		})
	}
}

func TestIncompleteListOfSessionsIsUnknown(t *testing.T) {
	require.Equal(t, Sessions{"7": {Age: 1500 * time.Millisecond}}, parseSessions([]string{"0s self active", "1.5s 7 idle in transaction"}, nil))
	require.Nil(t, parseSessions([]string{"1.5s 7 idle in transaction"}, nil))
	require.Nil(t, parseSessions([]string{"0s self active", "7"}, nil))
	require.Nil(t, parseSessions([]string{"0s self active"}, errors.New("connection lost")))
}

func TestExtendedTimeoutExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Monitor
		m.extendCallTimeout(m.callTimeout(), time.Now())
		require.Equal(t, time.Minute, m.callTimeout())
		time.Sleep(time.Hour)
		require.Equal(t, 30*time.Second, m.callTimeout())
	})
}
