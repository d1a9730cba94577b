package cursor

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// second is a second of due time.
const second = 1_000_000

var (
	orders = storage.OnlyTopics("orders")
	mail   = storage.OnlyTopics("mail")
)

func TestScan(t *testing.T) {
	rewind := func(due int64) step { return func(s *scenario) { s.set.Rewind(due) } }
	const complete, incomplete = true, false
	byDueTime := func(complete bool) step {
		return func(s *scenario) { s.scan().RecordDueKeysClaim(nil, complete, s.now) }
	}
	findsKeysByDueTime := func(want bool) step {
		return func(s *scenario) { s.Equal(want, s.scan().BeginClaim(s.now).FindKeysByDueTime) }
	}
	allowsShortcuts := func(want bool) step {
		return func(s *scenario) { s.Equal(want, s.scan().BeginClaim(s.now).AllowShortcuts) }
	}

	allKeys := scansKeys(keyScan{})
	suspendsShortcuts := func(s *scenario) { s.scan().SuspendShortcuts() }
	row := Row{Due: 50 * second}
	rules{
		"shortcuts require a row and a scan of all keys": {
			full, claims(row), allowsShortcuts(false), allKeys, claims(), allowsShortcuts(true),
		},
		"one claim per second takes no shortcut": {
			full, claims(Row{Key: "k"}), after(time.Second / 2), allKeys, allowsShortcuts(true),
			after(time.Second / 2), allowsShortcuts(false), allKeys, allowsShortcuts(true),
		},
		"a periodic claim ends a suspension of the shortcuts": {
			full, claims(row), allKeys, suspendsShortcuts, allowsShortcuts(false),
			after(time.Second), full, allKeys, allowsShortcuts(true),
		},
		"claims are full until one finds a row": {full, claims(), full},
		"a claim resumes a second before the newest due time": {
			full, claims(row, Row{Due: 40 * second}), resumes(49 * second),
		},
		"rows with an ordering key do not advance the scan": {
			full, claims(row, Row{Key: "k", Due: 60 * second}), resumes(49 * second),
		},
		"one claim per second is full": {
			full, claims(row), after(time.Second), full, resumes(49 * second),
		},
		"only a backdated row rewinds the scan": {
			full, claims(row), rewind(60 * second), resumes(49 * second), rewind(10 * second), resumes(9 * second),
		},
		"a release forces a full claim, even during another claim": {full, releases(mail), claims(row), full},
		"a release of known rows rewinds only to them": {
			full, releasesFrom(mail, Row{Due: 10 * second, Seq: 1}), claims(row), resumes(9 * second),
		},
		"a full claim that ended early is repeated": {
			full, claims(row), func(s *scenario) { s.scan().RepeatFull() }, full,
		},
		"forgetting a filter forces a full claim": {
			full, claims(row), func(s *scenario) { s.set.Forget(mail) }, full,
		},
		"each topic has a separate position": {
			full, claims(row), func(s *scenario) { s.True(s.set.OfTopic("mail").BeginClaim(s.now).Full) },
		},
		"the scan of the keys resumes where it stopped": {
			func(s *scenario) { s.scan().RecordKeyScan(nil, "k") },
			func(s *scenario) { s.Equal("k", s.scan().BeginClaim(s.now).AfterKey) },
		},
		"one ordering key ends the keyless claims permanently": {
			func(s *scenario) {
				const keyed, keyless = true, false
				s.scan().RecordKeylessClaim(nil, keyed)
				s.scan().RecordKeylessClaim(nil, keyless)
			},
			func(s *scenario) { s.True(s.scan().BeginClaim(s.now).SawOrderingKeys) },
		},
		"keys are found by due time for ten seconds": {
			byDueTime(complete), after(9 * time.Second), findsKeysByDueTime(true), byDueTime(complete),
			after(time.Second), findsKeysByDueTime(false),
		},
		"an incomplete search by due time restores the key scan": {
			byDueTime(complete), byDueTime(incomplete), findsKeysByDueTime(false),
		},
	}.check(t)
}

func TestSlowFullClaims(t *testing.T) {
	const fullClaim, resumedClaim = true, false
	takes := func(took time.Duration, wantFull bool) step {
		return func(s *scenario) {
			p := s.scan().BeginClaim(s.now)
			s.Equal(wantFull, p.Full)
			s.Equal(wantFull, p.KeysFrom == NoKeyMark)

			s.now = s.now.Add(took)
			if p.Full {
				scansKeys(keyScan{oldestSeq: 1000})(s)
			}

			s.scan().RecordKeyScan([]Row{{Due: 50 * second}}, "")
			const foundRows = true
			s.scan().Finish(p, took, foundRows, s.now)
		}
	}

	busyFor := func(seconds int) step {
		return func(s *scenario) {
			for range seconds {
				takes(time.Second, resumedClaim)(s)
			}
		}
	}

	slow := takes(200*time.Millisecond, fullClaim)
	verySlow := takes(time.Minute, fullClaim)
	rules{
		"one slow claim changes nothing":    {slow, busyFor(1), full},
		"the cooldown follows the duration": {slow, busyFor(1), slow, busyFor(4), full},
		"the cooldown is limited":           {verySlow, verySlow, busyFor(10), full},
		"a fast claim ends the cooldowns":   {verySlow, verySlow, busyFor(10), takes(0, fullClaim), busyFor(1), full},
		"an idle queue has no cooldown":     {verySlow, verySlow, after(time.Second), full},
		"a release ends the cooldown":       {verySlow, verySlow, releases(mail), full},
	}.check(t)
}

func TestNextAt(t *testing.T) {
	// at begins a claim at the database's clock, and expects the due time at which it starts.
	at := func(clock, from int64) step {
		return func(s *scenario) { s.Equal(from, s.scan().BeginThrottledClaim(s.now, clock).From) }
	}
	first := at(50*second, beforeAnyDue)

	rules{
		"a claim resumes a second before the previous claim": {
			first, at(51*second, 49*second), at(52*second, 50*second),
		},
		"a backdated row rewinds one claim": {
			first, func(s *scenario) { s.set.Rewind(10 * second) }, at(51*second, 9*second),
			at(52*second, 50*second),
		},
		"an earlier clock forces a full claim": {
			first, at(40*second, beforeAnyDue), at(41*second, 39*second),
		},
	}.check(t)
}

func TestKeyMark(t *testing.T) {
	from := func(want int64) step { return func(s *scenario) { s.Equal(want, s.scan().BeginClaim(s.now).KeysFrom) } }
	oldest := func(seq int64, rows ...Row) step {
		return scansKeys(keyScan{rows: rows, oldestSeq: seq})
	}

	commits := func(seq int64) step { return func(s *scenario) { s.set.RewindKeys(seq) } }
	none := from(NoKeyMark)
	rules{
		"consecutive searches set a mark": {
			none, scansKeys(keyScan{until: "b", oldestSeq: 2000}), none,
			scansKeys(keyScan{after: "b", until: "d", oldestSeq: 1000}), none,
			scansKeys(keyScan{after: "d", oldestSeq: 3000}), from(1000 - keyMarkLag),
		},
		"a release spoils only one round of searches": {
			none, scansKeys(keyScan{until: "b", oldestSeq: 1000}), releases(mail), none,
			scansKeys(keyScan{after: "b", oldestSeq: 1000}), scansKeys(keyScan{until: "b", oldestSeq: 2000}), none,
			scansKeys(keyScan{after: "b", oldestSeq: 2000}), from(2000 - keyMarkLag),
		},
		"searches with a gap set no mark": {
			none, scansKeys(keyScan{until: "b", oldestSeq: 1000}), none,
			scansKeys(keyScan{after: "d", oldestSeq: 3000}), none,
		},
		"a commit between searches lowers the mark": {
			none, scansKeys(keyScan{until: "b", oldestSeq: 1000}), commits(10), none,
			scansKeys(keyScan{after: "b", oldestSeq: 3000}), from(10),
		},
		"the mark lags the oldest unfinished row": {none, oldest(1000), from(1000 - keyMarkLag)},
		"without unfinished rows, the mark lags the last claim": {
			none, oldest(0, Row{Seq: 2000}, Row{Seq: 1500}), from(2000 - keyMarkLag),
		},
		"a new table needs no mark":                  {none, oldest(keyMarkLag), none},
		"the mark expires after a second":            {none, oldest(1000), after(time.Second), none},
		"a late commit lowers the mark":              {none, oldest(1000), commits(10), from(10)},
		"a commit during the search lowers the mark": {none, commits(10), oldest(1000), from(10)},
		"a release of known rows lowers the mark": {
			none, oldest(1000), releasesFrom(mail, Row{Due: second, Seq: 10}), from(10),
		},
		"a release drops the mark": {none, oldest(1000), releases(mail), none},
	}.check(t)
}

func TestFilterScan(t *testing.T) {
	// Each expectation begins a claim, and finds ends it.
	begin := func(s *scenario) { s.pos = s.set.OfFilter(orders).BeginClaim(s.now) }
	from := func(want int64) step {
		return func(s *scenario) {
			begin(s)
			s.Equal(want, s.pos.From)
			s.Equal(want == beforeAnyDue, s.pos.Full)
		}
	}
	searches := func(want bool) step {
		return func(s *scenario) { begin(s); s.Equal(want, s.pos.Search, "search") }
	}
	examines := func(keys ...string) step {
		return func(s *scenario) { begin(s); s.ElementsMatch(keys, s.pos.Queued) }
	}

	finds := func(r FilterResult) step {
		r.Clock = 100 * second
		return func(s *scenario) { s.more = s.set.OfFilter(orders).Finish(s.pos, r, s.now) }
	}

	keysFrom := func(want int64) step {
		return func(s *scenario) { searches(true)(s); s.Equal(want, s.pos.KeysFrom) }
	}
	more := func(want bool) step { return func(s *scenario) { s.Equal(want, s.more, "more") } }
	queue := func(keys ...string) step { return func(s *scenario) { s.set.EnqueueKeys(keys) } }

	full := from(beforeAnyDue)
	resumes := from(99 * second)
	nothing := finds(FilterResult{})

	const slow = 100 * time.Millisecond
	slowSearch := finds(FilterResult{SearchTook: slow})
	slowMarkedSearch := finds(FilterResult{SearchTook: slow, CanMark: true, OldestKeyedSeq: 1000})

	page := make([]string, MaxKeys)
	for i := range page {
		page[i] = fmt.Sprint(i)
	}

	rules{
		"claims skip the rows that a full claim has read": {
			full, nothing, more(false), resumes, after(time.Second), full,
		},
		"a resumed claim advances the scan": {
			full, nothing, resumes, finds(FilterResult{Rows: []Row{{Due: 200 * second}}}), from(199 * second),
		},
		"a filled claim resumes within the backlog": {
			full, finds(FilterResult{Filled: true, Rows: []Row{{Due: 50 * second}}}), from(49 * second),
		},
		"rows that keys crowded out are claimed once there is room": {
			full, finds(FilterResult{Filled: true, Rows: []Row{{Key: "a"}}}), resumes, nothing, more(true), full,
		},
		"a rewind during a claim is not lost": {
			full, func(s *scenario) { s.set.OfFilter(orders).Rewind(10 * second) }, nothing, from(9 * second),
		},
		"only an overlapping release rewinds": {full, nothing, releases(mail), resumes, releases(orders), full},
		"a forgotten filter starts again":     {full, nothing, func(s *scenario) { s.set.Forget(orders) }, full},

		"slow full claims take 5% of the time": {
			full, finds(FilterResult{ClaimTook: slow}), after(19 * slow), resumes, after(slow), full,
		},
		"the cooldown is at most ten seconds": {
			full, finds(FilterResult{ClaimTook: time.Minute}), after(10 * time.Second), full,
		},
		"a cheap key search runs every time": {searches(true), nothing, searches(true)},
		"slow key searches take 5% of the time": {
			begin, slowSearch, after(19 * slow), searches(false), after(slow), searches(true),
		},
		"a new mark is tried before a cooldown": {
			begin, slowMarkedSearch, searches(true), slowMarkedSearch, searches(false),
		},
		"a restart ends the cooldown": {
			begin, slowSearch, func(s *scenario) { s.set.Restart() }, searches(true), full,
		},
		"a release drops the key mark": {
			begin, slowMarkedSearch, keysFrom(1000 - keyMarkLag), releases(orders), keysFrom(NoKeyMark),
		},
		"a restart drops the key mark": {
			begin, slowMarkedSearch, func(s *scenario) { s.set.Restart() }, keysFrom(NoKeyMark),
		},
		"a search returns to the first key after the last page": {
			begin, finds(FilterResult{FoundKeys: page}), begin, nothing, searches(true),
			func(s *scenario) { s.Empty(s.pos.AfterKey) },
		},
		"a claim that read the clock before another finished still searches": {
			begin, nothing, after(-time.Millisecond), searches(true),
		},
		"an expired cooldown does not apply to a concurrent claim": {
			begin, slowSearch, after(20 * slow), begin, finds(FilterResult{FoundKeys: page}),
			after(-time.Millisecond), searches(true),
		},
		"a search resumes after a full page of keys": {
			begin, finds(FilterResult{FoundKeys: page}), more(true), searches(true),
			func(s *scenario) { s.Equal("999", s.pos.AfterKey) },
		},

		"a queued key is examined once": {
			begin, queue("a", "b", "a"), nothing, more(true), examines("a", "b"), examines(),
		},
		"an examined key can be queued again": {begin, queue("a"), examines("a"), queue("a"), examines("a")},
		"keys that did not fit are queued": {
			begin, finds(FilterResult{Filled: true, FoundKeys: []string{"a", "b"}, Rows: []Row{{Key: "a"}}}),
			examines("b"),
		},
		"a long queue postpones the search for a second": {
			begin, nothing, queue(page...), searches(false), queue(page...), after(time.Second), searches(true),
		},
	}.check(t)
}

func TestFilterIsEncodedOnce(t *testing.T) {
	var set Set
	calls := 0
	encode := func(filter storage.TopicFilter) string { calls++; return fmt.Sprint(filter) }
	for _, filter := range []storage.TopicFilter{orders, mail, orders, mail} {
		require.Equal(t, fmt.Sprint(filter), set.OfFilter(filter).Encoded(encode))
	}
	require.Equal(t, 2, calls)
}

// scenario holds the cursors of one store, with a manual clock.
type scenario struct {
	*require.Assertions
	now  time.Time
	set  Set
	pos  FilterPosition // of the last filtered claim
	more bool
}

func (s *scenario) scan() *Scan { return s.set.OfTopic("") }

// A step is an event or an expectation.
type step func(*scenario)

// rules maps each rule to the steps that show it.
type rules map[string][]step

func (r rules) check(t *testing.T) {
	for name, steps := range r {
		t.Run(name, func(t *testing.T) {
			s := &scenario{now: time.Unix(1e9, 0)}
			for i, step := range steps {
				s.Assertions = require.New(stepT{TestingT: t, number: i + 1})
				step(s)
			}
		})
	}
}

// stepT adds the position of a step to its failures.
type stepT struct {
	require.TestingT
	number int
}

func (t stepT) Errorf(format string, args ...any) {
	t.TestingT.Errorf("step %d: %s", t.number, fmt.Sprintf(format, args...))
}

func after(d time.Duration) step { return func(s *scenario) { s.now = s.now.Add(d) } }

func claims(rows ...Row) step { return func(s *scenario) { s.scan().RecordKeyScan(rows, "") } }

func releases(filter storage.TopicFilter) step {
	return func(s *scenario) { s.set.RewindForRelease(filter, 0, 0) }
}

// releasesFrom releases rows whose lowest due time and sequence number are known.
func releasesFrom(filter storage.TopicFilter, lowest Row) step {
	return func(s *scenario) { s.set.RewindForRelease(filter, lowest.Due, lowest.Seq) }
}

// keyScan is a search of the ordering keys without a mark. An empty key stands for the start or the end of all keys.
type keyScan struct {
	rows         []Row
	after, until string
	oldestSeq    int64
}

func scansKeys(k keyScan) step {
	return func(s *scenario) { s.scan().RecordUnmarkedKeyScan(k.rows, k.after, k.until, k.oldestSeq, s.now) }
}

// full begins a claim, and expects it to search all due times.
func full(s *scenario) { resumes(beforeAnyDue)(s) }

// resumes begins a claim, and expects it to start at a due time.
func resumes(from int64) step {
	return func(s *scenario) {
		p := s.scan().BeginClaim(s.now)
		s.Equal(from, p.From)
		s.Equal(from == beforeAnyDue, p.Full)
	}
}
