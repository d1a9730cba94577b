package connpool

import (
	"context"
	"database/sql"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// fakePool has statistics that a test sets, and records the stalls of its gate.
type fakePool struct {
	size, inUse, waits atomic.Int64

	mu     sync.Mutex
	stalls []Stall
}

func newPool(size int64) *fakePool {
	p := &fakePool{}
	p.size.Store(size)
	return p
}

func (p *fakePool) gate() *Gate {
	return For(p, func(p *fakePool) Stats {
		return Stats{Size: int(p.size.Load()), InUse: int(p.inUse.Load()), Waits: p.waits.Load()}
	})
}

func (*fakePool) Report(logline.Advisory, map[string]any) {}

func (*fakePool) ReportWeakIsolation(string, sql.IsolationLevel, sql.IsolationLevel) bool {
	return true
}

func (p *fakePool) ReportStall(s Stall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stalls = append(p.stalls, s)
}

// after lets d pass, and returns the stalls that were reported meanwhile.
func (p *fakePool) after(d time.Duration) (stalls []Stall) {
	time.Sleep(d)
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	stalls = p.stalls
	p.stalls = nil
	return stalls
}

type pending struct {
	*Request
	admitted atomic.Bool
	err      chan error
}

// begin requests a slot in a new goroutine, and returns when it has the slot or is waiting.
func (p *fakePool) begin(t *testing.T, ctx context.Context, spare int) *pending {
	return p.request(t, &Request{Context: ctx, Spare: spare, Consumer: "billing"})
}

func (p *fakePool) request(t *testing.T, request *Request) *pending {
	request.Reporter = p
	r := &pending{Request: request, err: make(chan error, 1)}
	go func() {
		err := p.gate().Acquire(r.Request)
		if err == nil {
			r.RecordBegin()
			r.admitted.Store(true)
		}
		r.err <- err
	}()

	synctest.Wait()
	t.Cleanup(r.Release)

	return r
}

func requireAdmitted(t *testing.T, want string, requests ...*pending) {
	t.Helper()
	synctest.Wait()
	got := ""
	for _, r := range requests {
		got += map[bool]string{true: "y", false: "-"}[r.admitted.Load()]
	}
	require.Equal(t, want, got)
}

func TestA24_Limit(t *testing.T) {
	for _, c := range []struct{ size, spare, want int }{
		{0, 0, 0}, {0, 3, 0}, {1, 0, 1}, {2, 0, 1}, {4, 0, 3}, {19, 0, 18}, {20, 0, 18}, {100, 0, 90},
		{20, 5, 15}, {20, 20, 1}, {20, 99, 1}, {20, -1, 0},
	} {
		require.Equal(t, c.want, (&Request{Spare: c.spare}).limitForPoolSize(c.size), "%+v", c)
	}
}

func TestA24_SlotsAreGrantedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(2)
		ctx := t.Context()
		canceled, cancel := context.WithCancel(ctx)
		a := p.begin(t, ctx, 0)
		b := p.begin(t, canceled, 0)
		c := p.begin(t, ctx, 0)
		d := p.begin(t, ctx, 0)

		exempt := p.begin(t, ctx, -1)
		requireAdmitted(t, "y---y", a, b, c, d, exempt)

		cancel()
		require.ErrorIs(t, <-b.err, context.Canceled)

		a.Release()
		a.Release()
		requireAdmitted(t, "-y-", b, c, d)

		c.Release()
		requireAdmitted(t, "y", d)
	})
}

func TestA24_LimitFollowsThePoolSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(2)
		ctx := t.Context()
		a := p.begin(t, ctx, 0)
		b := p.begin(t, ctx, 0)
		c := p.begin(t, ctx, 0)
		p.size.Store(3)

		p.after(stallCheckInterval)
		requireAdmitted(t, "yy-", a, b, c)

		p.size.Store(2)
		a.Release()
		requireAdmitted(t, "-", c)

		b.Release()
		requireAdmitted(t, "y", c)
	})
}

func TestA24_NestedRequestsExceedTheLimitOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(3)
		ctx := t.Context()
		ended := p.begin(t, ctx, 0)
		ended.Release()
		a := p.begin(t, ctx, 0)
		b := p.begin(t, ctx, 0)
		orphan := p.begin(t, ended, 0)
		ofA := p.begin(t, a, 0)
		ofB := p.begin(t, b, 0)

		deeper := p.begin(t, ofA, 0)
		requireAdmitted(t, "-y-y", orphan, ofA, ofB, deeper)

		deeper.Release()
		ofA.Release()
		requireAdmitted(t, "-y", orphan, ofB)

		ofB.Release()
		requireAdmitted(t, "-", orphan)

		a.Release()
		requireAdmitted(t, "y", orphan)
	})
}

func TestA24_CancellationLeaksNoSlot(t *testing.T) {
	p := newPool(3)
	g := p.gate()
	var open, exceeded atomic.Int64
	var all sync.WaitGroup
	for i := range 2000 {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Microsecond)
			defer cancel()

			r := &Request{Context: ctx, Reporter: p}
			if g.Acquire(r) != nil {
				return
			}
			defer r.Release()

			if open.Add(1) > 2 {
				exceeded.Add(1)
			}

			runtime.Gosched()
			open.Add(-1)
		})
	}

	all.Wait()
	require.Zero(t, exceeded.Load())
	require.Zero(t, g.shares.totalHeld+len(g.admitted)+g.shares.waiting)
	require.Nil(t, g.stalls.timer)
}

func TestA24_StallsAreClassifiedAndRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(4)
		p.begin(t, t.Context(), 0)
		for range 10 { // other transactions make progress
			p.begin(t, t.Context(), 0).Release()
			require.Empty(t, p.after(stalledAfter/2))
		}
		want := Stall{Duration: stalledAfter, Pool: Stats{Size: 4}, Open: 1, Consumers: []string{"billing"}}
		require.Equal(t, []Stall{want}, p.after(stalledAfter))

		for range 5 { // the pool is busy, but not stuck
			p.inUse.Store(4)
			p.waits.Add(1)
			require.Empty(t, p.after(exhaustedAfter/2))
			p.inUse.Store(3)
			require.Empty(t, p.after(stallCheckInterval))
		}

		p.inUse.Store(4)
		stalls := p.after(minReportInterval)
		require.Len(t, stalls, 1)
		require.True(t, stalls[0].Exhausted)
		require.Len(t, p.after(minReportInterval), 1)
	})
}

// pgxpool does not report its waiters.
func TestA24_WaitingMessagesShowThatAPoolIsExhausted(t *testing.T) {
	for size, exhausted := range map[int64]bool{1: false, 2: true} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(size)
			p.begin(t, t.Context(), 0)
			p.begin(t, t.Context(), 0)
			p.inUse.Store(size)
			stalls := p.after(time.Minute)
			require.Len(t, stalls, 1)
			require.Equal(t, exhausted, stalls[0].Exhausted)
			require.Equal(t, 1, stalls[0].Waiting)
		})
	}
}

func TestGateDoesNotKeepItsPoolAlive(t *testing.T) {
	p := newPool(1)
	first := p.gate()
	require.Same(t, first, p.gate())
	require.NotSame(t, p.gate(), newPool(1).gate())

	key := weak.Make(p)
	testutil.Eventually(t, "the removal of the unreachable pool's gate", func() bool {
		runtime.GC()
		_, found := gates.Load(key)
		return !found
	})
}

func BenchmarkUncontended(b *testing.B) {
	p := newPool(20)
	g := p.gate()
	for b.Loop() {
		r := &Request{Context: b.Context(), Reporter: p}
		_ = g.Acquire(r)
		r.RecordBegin()
		r.Release()
	}
}

func TestFixedPoolIsReadOnlyByTheStallCheck(t *testing.T) {
	for _, waits := range []int64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(2)
			p.inUse.Store(2)
			p.waits.Store(7)

			var reads atomic.Int32
			g := ForFixed(p, func(p *fakePool) Stats {
				reads.Add(1)
				return Stats{Size: int(p.size.Load()), InUse: int(p.inUse.Load()), Waits: p.waits.Load()}
			})

			r := &Request{Context: t.Context(), Reporter: p}
			defer r.Release()

			for range 3 {
				r.Release()
				require.NoError(t, g.Acquire(r))
				r.RecordBegin()
			}

			require.Equal(t, 1, r.Limit())
			require.EqualValues(t, 1, reads.Load())

			require.Empty(t, p.after(stallCheckInterval))

			p.waits.Add(waits)
			require.Len(t, p.after(exhaustedAfter), int(waits), "only a wait during the transaction shows exhaustion")
		})
	}
}
