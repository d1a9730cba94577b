package operator

import (
	"slices"
	"time"
)

// A TimeRange limits a list by time. Both bounds are inclusive, and a zero bound is open.
//
// It applies to the time at which a message became dead, processed or published, to the last failure of a retrying
// message, and otherwise to the due time.
type TimeRange struct {
	From, To time.Time
	Now      time.Time // the time of the request, to which the user's ages such as "90m" were relative
}

// IsSet reports whether the range has a start, an end or both.
func (s TimeRange) IsSet() bool { return !s.From.IsZero() || !s.To.IsZero() }

// StartsAfter reports whether at is earlier than the range. It is false if the range has no start.
func (s TimeRange) StartsAfter(at time.Time) bool { return !s.From.IsZero() && at.Before(s.From) }

// EndsBefore reports whether at is later than the range. It is false if the range has no end.
func (s TimeRange) EndsBefore(at time.Time) bool { return !s.To.IsZero() && at.After(s.To) }

// descendingStart returns the initial cursor time of a list that starts with the latest time. The list's
// statement returns only rows before the cursor, but To is inclusive, so the cursor is a microsecond after To.
func (s TimeRange) descendingStart() time.Time {
	if s.To.IsZero() || s.To.After(endOfTime) {
		return endOfTime
	}
	return s.To.Add(time.Microsecond)
}

// limitAscending restricts the result of one scan, which starts with the earliest time, to the range. It removes the
// other rows in place, and passes err through. Once the scan has passed To, it returns the zero cursor, which ends
// the list. The statements therefore need no argument for To.
func (s TimeRange) limitAscending(found []Row, end Cursor, err error) ([]Row, Cursor, error) {
	if s.EndsBefore(end.At) {
		end = Cursor{}
	}
	return s.within(found), end, err
}

// limitDescending is like limitAscending, for a list that starts with the latest time. It ends the list once the scan
// has passed From.
func (s TimeRange) limitDescending(found []Row, end Cursor, err error) ([]Row, Cursor, error) {
	if s.StartsAfter(end.At) {
		end = Cursor{}
	}
	return s.within(found), end, err
}

// within returns the rows whose time At is in the range. It removes the others in place.
func (s TimeRange) within(rows []Row) []Row {
	return slices.DeleteFunc(rows, func(r Row) bool { return s.StartsAfter(r.At) || s.EndsBefore(r.At) })
}

// dueTimes converts a range of failure times to a range of due times, for retrying messages that
// have no failure record. As in the stores' FailureGroups, such a message counts as having failed
// at its due time, or now if that is earlier. ok is false if no message can match.
func (s TimeRange) dueTimes() (due TimeRange, ok bool) {
	// A message that is due in the future counts as having failed now. Unless the range ends before now, all such
	// messages satisfy To, so that bound is removed. No message fails later than now, so a range that starts after
	// now matches none.
	if !s.EndsBefore(s.Now) {
		s.To = time.Time{}
	}
	return s, !s.StartsAfter(s.Now)
}
