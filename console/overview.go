package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// counted is where counting what waits stops: so many, and more.
const counted = 10_000

// number is a count, and whether there are more. One that was not read is unknown.
type number struct {
	N             int64
	More, Unknown bool
}

func (n number) String() string {
	if n.Unknown {
		return "?"
	}
	return count(n.N, n.More)
}

func bounded(n int64, more bool) number { return number{N: n, More: more || n >= counted} }

// standing is how much a consumer, or the outbox, has to do.
type standing struct {
	Consumer                  string // none: the outbox
	Waiting, Delayed, Running number
	Oldest                    time.Duration // for which the first message has been due

	Cut bool // only the first messages with an ordering key were looked at

	Failing, Dead number // from the failures, which are read less often
}

// Late reports whether the oldest has waited for longer than docs/operations/alerts.yml allows.
func (s standing) Late() bool { return s.Oldest > time.Minute }

// State is the one whose list has something to show, the gravest first.
func (s standing) State() string {
	for _, state := range []struct {
		name string
		n    int64
	}{{"dead", s.Dead.N}, {"failing", s.Failing.N}, {"waiting", s.Waiting.N}, {"running", s.Running.N}, {"delayed", s.Delayed.N}} {
		if state.n > 0 && (s.Consumer != "" || state.name != "failing") {
			return state.name
		}
	}
	if s.Consumer == "" {
		return "published"
	}
	return "handled"
}

// overview asks how much everybody has to do, in one statement for each box.
func (c *console) overview(ctx context.Context) (all []standing, err error) {
	if c.in != nil {
		if all, err = c.in.consumers(ctx); err != nil {
			return nil, err
		}
	}
	if c.out != nil {
		var outbox standing
		err = c.out.read(ctx, "outbox_overview", []any{counted}, func(scan func(...any) error) error {
			return outbox.scan(scan)
		})
		all = append(all, outbox)
	}
	return all, err
}

func (s *standing) scan(scan func(...any) error, before ...any) error {
	var since storage.Time
	err := scan(append(before, &s.Waiting.N, &s.Delayed.N, &s.Running.N, &since, &s.Cut)...)
	s.Waiting, s.Delayed, s.Running, s.Oldest = bounded(s.Waiting.N, s.Cut), bounded(s.Delayed.N, s.Cut), bounded(s.Running.N, s.Cut), ageOf(since.UTC())
	return err
}

// consumers gives what each consumer has to do, in the order of their names. What has failed and waits for its next try is delayed, or running.
func (b *box) consumers(ctx context.Context) (all []standing, err error) {
	known := map[string]*standing{}
	err = b.read(ctx, "inbox_overview", []any{counted}, func(scan func(...any) error) error {
		var queue string
		var now standing
		if err := now.scan(scan, &queue); err != nil {
			return err
		}
		if _, copied := rowformat.OriginalOwner(queue); copied && now.Waiting.N+now.Delayed.N+now.Running.N == 0 {
			return nil // messages as they were, not a consumer
		}
		name := rowformat.Consumer(queue)
		s := known[name]
		if s == nil {
			s = &standing{Consumer: name}
			known[name] = s
		}
		s.Waiting, s.Delayed, s.Running = s.Waiting.plus(now.Waiting), s.Delayed.plus(now.Delayed), s.Running.plus(now.Running)
		s.Oldest, s.Cut = max(s.Oldest, now.Oldest), s.Cut || now.Cut
		return nil
	})
	for _, s := range known {
		all = append(all, *s)
	}
	return all, err
}

// byName puts the outbox, which has no name, last.
func byName(a, b standing) int {
	if a.Consumer == "" || b.Consumer == "" {
		return cmp.Compare(b.Consumer, a.Consumer)
	}
	return cmp.Compare(a.Consumer, b.Consumer)
}

func (n number) plus(other number) number {
	return number{N: n.N + other.N, More: n.More || other.More}
}

// withFailures adds what has failed. Of more failures than are read at once only the latest count.
func withFailures(all []standing, found failures, known bool) []standing {
	all = slices.Clone(all)
	for _, group := range found.in.Groups { // nothing that a consumer has begun with stays where it comes again from its broker
		if !slices.ContainsFunc(all, func(s standing) bool { return s.Consumer == group.Consumer }) {
			all = append(all, standing{Consumer: group.Consumer})
		}
	}
	slices.SortStableFunc(all, byName)
	for i := range all {
		s, of := &all[i], found.in
		if s.Consumer == "" {
			of = found.out
		}
		s.Failing, s.Dead = number{More: of.MoreFailing, Unknown: !known}, number{More: of.MoreDead, Unknown: !known}
		for _, group := range of.Groups {
			if group.Consumer == s.Consumer {
				s.Failing.N += int64(group.Failing)
				s.Dead.N += int64(group.Dead)
			}
		}
	}
	return all
}

func ageOf(since time.Time) time.Duration {
	if since.IsZero() {
		return 0
	}
	return max(0, time.Since(since))
}
