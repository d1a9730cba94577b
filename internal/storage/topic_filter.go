package storage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// TopicFilter selects outbox topics by pattern. A pattern is a topic name, or a prefix followed by
// "*". The zero value selects every topic.
//
// The patterns are stored in strings, so that the type is comparable.
type TopicFilter struct {
	limited bool   // if set, a topic must match a pattern in only
	only    string // sorted patterns, separated by NUL bytes
	except  string // in the same form; a topic must match none of them
	problem string // why the filter is invalid
}

// separator joins the patterns in a field of TopicFilter. A valid topic name cannot contain it.
const separator = "\x00"

// OnlyTopics returns a filter that selects the topics that match a pattern.
func OnlyTopics(patterns ...string) TopicFilter {
	if len(patterns) == 0 {
		return TopicFilter{limited: true, problem: `is empty; name at least one topic, such as "orders" or "orders.*"`}
	}
	return newTopicFilter(patterns, nil)
}

// ExceptTopics returns a filter that selects the topics that match no pattern.
func ExceptTopics(patterns ...string) TopicFilter { return newTopicFilter([]string{"*"}, patterns) }

// newTopicFilter validates the patterns and normalizes them, so that [TopicFilter.SelectsAll] and
// [TopicFilter.SelectsNone] need not interpret them.
func newTopicFilter(only, except []string) TopicFilter {
	for _, pattern := range slices.Concat(only, except) {
		if problem := patternProblem(pattern); problem != "" {
			return TopicFilter{limited: true, problem: problem}
		}
	}

	// A pattern that an exception covers completely selects nothing.
	only = slices.DeleteFunc(slices.Clone(only), func(pattern string) bool {
		return slices.ContainsFunc(except, func(excluded string) bool { return covers(excluded, pattern) })
	})

	// "*" makes the other patterns in only redundant. Without exceptions, this result is the zero value, which is
	// how SelectsAll recognizes it.
	if slices.Contains(only, "*") {
		return TopicFilter{except: joinPatterns(except)}
	}

	return TopicFilter{limited: true, only: joinPatterns(only), except: joinPatterns(except)}
}

// patternProblem returns the reason why pattern is invalid, in the form of [TopicFilter.Problem], or "".
func patternProblem(pattern string) string {
	name := strings.TrimSuffix(pattern, "*")
	switch problem := inbox.TextFault(name, inbox.MaxID); {
	case pattern == "":
		return "has an empty name; remove it"
	case problem != "":
		return fmt.Sprintf("has the name %q, which %s; use a valid topic name", inbox.Clean(pattern, 64), problem)
	case strings.Contains(name, "*"):
		return fmt.Sprintf(`has the name %q, but "*" is allowed only at the end; use a prefix, such as "orders.*"`, pattern)
	}

	return ""
}

// joinPatterns encodes patterns for a field of TopicFilter. It sorts them and removes duplicates, so that equal
// sets give equal strings.
func joinPatterns(patterns []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(patterns))), separator)
}

func splitPatterns(patterns string) []string {
	if patterns == "" {
		return nil
	}
	return strings.Split(patterns, separator)
}

func matches(pattern, topic string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return strings.HasPrefix(topic, prefix)
	}
	return pattern == topic
}

// covers reports whether the pattern wide matches every topic that the pattern narrow matches.
func covers(wide, narrow string) bool {
	if wide == narrow {
		return true
	}
	return strings.HasSuffix(wide, "*") && matches(wide, strings.TrimSuffix(narrow, "*"))
}

// matchesAny reports whether topic matches one of patterns, which is a result of [joinPatterns].
func matchesAny(patterns, topic string) bool {
	for pattern := range strings.SplitSeq(patterns, separator) {
		if pattern != "" && matches(pattern, topic) {
			return true
		}
	}
	return false
}

// Problem describes why f is invalid, in words that follow a field's name. It returns "" if f is
// valid. An invalid filter selects no topic.
func (f TopicFilter) Problem() string { return f.problem }

// SelectsAll reports whether f selects every topic.
func (f TopicFilter) SelectsAll() bool { return f == TopicFilter{} }

// SelectsNone reports whether f selects no topic.
func (f TopicFilter) SelectsNone() bool { return f.limited && f.only == "" }

// Selects reports whether f selects topic.
func (f TopicFilter) Selects(topic string) bool {
	return (!f.limited || matchesAny(f.only, topic)) && !matchesAny(f.except, topic)
}

// Patterns returns the patterns of f. A topic is selected if it matches a pattern in only and no
// pattern in except.
func (f TopicFilter) Patterns() (only, except []string) {
	if !f.limited {
		return []string{"*"}, splitPatterns(f.except)
	}
	return splitPatterns(f.only), splitPatterns(f.except)
}

// Intersect returns a filter that selects the topics that both f and g select.
//
// A claim uses it to combine a forwarder's topics with those that are not paused.
func (f TopicFilter) Intersect(g TopicFilter) TopicFilter {
	onlyF, exceptF := f.Patterns()
	onlyG, exceptG := g.Patterns()

	// Two patterns are either nested or disjoint, so their intersection is the narrower one or empty.
	var only []string
	for _, a := range onlyF {
		for _, b := range onlyG {
			if covers(a, b) {
				only = append(only, b)
			} else if covers(b, a) {
				only = append(only, a)
			}
		}
	}

	return newTopicFilter(only, slices.Concat(exceptF, exceptG))
}

// ReplicaGroup returns a name that the forwarders with the same filter share. Replicas of different releases
// compare it, so its format must not change, even if the type or its fields are renamed.
func (f TopicFilter) ReplicaGroup() string {
	const format = "storage.TopicFilter{limited:%t, only:%q, except:%q, fault:%q}"
	return fmt.Sprintf(format, f.limited, f.only, f.except, f.problem)
}
