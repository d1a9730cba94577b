package console

import "github.com/watermill-inbox/watermill-inbox/internal/operator"

// maxCounted is the limit at which counting stops, so that the cost of a count does not grow with the backlog. A count
// at the limit is shown as "10,000+". Messages with and without an ordering key are counted separately, each up to
// this limit, so their sum can exceed it.
const maxCounted = operator.MaxCounted

// limitedCount is a count in the overview. More means that counting stopped at a limit, so the true count
// may exceed N. Unknown means that the count could not be read.
type limitedCount struct {
	N             int64
	More, Unknown bool
}

// limitedCountOf returns the count n. It is a lower bound if more is set or n has reached maxCounted.
func limitedCountOf(n int64, more bool) limitedCount {
	return limitedCount{N: n, More: more || n >= maxCounted}
}

func (n limitedCount) String() string {
	if n.Unknown {
		return "?"
	}
	return formatCount(n.N, n.More)
}

// plus returns the sum, which is a lower bound if either count is. It ignores Unknown, so a caller that may add
// an unknown count must check for that separately.
func (n limitedCount) plus(other limitedCount) limitedCount {
	return limitedCount{N: n.N + other.N, More: n.More || other.More}
}

// withNoun returns the number followed by noun, in the plural if necessary.
func (n limitedCount) withNoun(noun string) string {
	if n.N != 1 || n.More {
		noun += "s"
	}
	return n.String() + " " + noun
}
