package notify

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// watchInGroups starts one watcher of the outbox for each group.
func watchInGroups(t *testing.T, groups ...string) (_ *server, all []*Standby) {
	s, n := newServer()
	for _, group := range groups {
		standby := NewStandby(group)
		t.Cleanup(n.Watch(t.Context(), Watcher{Queue: Outbox, Wake: func() {}, Poll: func() {}, Standby: standby}))
		all = append(all, standby)
	}
	synctest.Wait()
	return s, all
}

func (s *Standby) win(busy bool) {
	s.Notified()
	s.Claimed(busy)
	time.Sleep(minReportInterval)
}

// answers returns how many of 100 simultaneous notifications the watcher answers.
func (s *Standby) answers() (n int) {
	for range 100 {
		if s.Notified() {
			n++
		}
	}
	return n
}

func TestC14_OnlyWatchersWithAnActivePeerGoOnStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all := watchInGroups(t, "all topics", "all topics", "one topic")
		a := all[0]
		b := all[1]
		alone := all[2]
		require.Equal(t, 100, a.answers(), "no peer has reported")

		a.win(false)
		require.Equal(t, 100, a.answers(), "it has sent the latest report")
		require.Equal(t, 100, alone.answers(), "it claims other rows")
		require.Equal(t, missesBeforeStandby, b.answers())
		time.Sleep(maxSkipPeriod)
		require.Equal(t, 1, b.answers())

		b.win(false)
		time.Sleep(maxSkipPeriod)
		require.Equal(t, 100, b.answers())
		require.Equal(t, 1, a.answers())
	})
}

func TestC14_BusyWatcherEndsTheStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all := watchInGroups(t, "", "")
		a := all[0]
		b := all[1]
		a.win(false)
		require.Equal(t, missesBeforeStandby, b.answers())

		a.win(true)
		a.win(false)
		require.Equal(t, 100, b.answers())

		time.Sleep(busyReportDuration)
		require.Equal(t, 1, b.answers())
	})
}

func TestC14_ReportsAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, all := watchInGroups(t, "")
		sent := func() int {
			time.Sleep(minReportInterval)
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.sent)
		}

		all[0].Claimed(false)
		require.Zero(t, sent(), "the claim followed no notification")

		for range 30 {
			all[0].Notified()
			all[0].Claimed(false)
			time.Sleep(minReportInterval / 10)
		}

		require.Equal(t, 3, sent())
	})
}

func TestC14_ReportLeavesTheConnectionToTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, all := watchInGroups(t, "")

		all[0].Notified()
		all[0].Claimed(false)
		synctest.Wait()

		s.mu.Lock()
		sentAtOnce := len(s.sent)
		s.mu.Unlock()

		require.Zero(t, sentAtOnce)
		require.Len(t, s.drain(), 1)
	})
}
