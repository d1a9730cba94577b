package storage

import (
	"strconv"
	"strings"
	"time"
)

// Time scans a nullable timestamp stored as microseconds since the Unix epoch. It also accepts
// floats and text, which other programs can store in such a column in SQLite. An unreadable value
// becomes the zero time, so that a single row cannot fail a whole query.
type Time struct{ t time.Time }

// UTC returns the time, or the zero time for NULL. The year is between 1 and 9999.
func (t Time) UTC() time.Time { return t.t }

// latestTime is the latest time that JSON can encode.
var latestTime = time.Date(9999, 12, 31, 23, 59, 59, 999_999_000, time.UTC)

// Scan implements sql.Scanner. It never fails, for the reason that [Time] gives.
func (t *Time) Scan(value any) error {
	t.t = time.Time{}
	switch v := value.(type) {
	case int64:
		t.t = time.UnixMicro(v).UTC()
	case float64:
		if v < 1e18 && v > -1e18 { // within the range of int64, and not NaN
			t.t = time.UnixMicro(int64(v)).UTC()
		}
	case time.Time:
		t.t = v.UTC()
	case []byte:
		t.t = parseTime(string(v))
	case string:
		t.t = parseTime(v)
	}

	// The time may be written as JSON, and one year outside the supported range would fail the whole document.
	if t.t.Year() < 1 {
		t.t = time.Time{}
	}
	if t.t.After(latestTime) {
		t.t = latestTime
	}

	return nil
}

// textLayouts lists the forms in which other programs may have stored a time as text.
var textLayouts = []string{
	time.RFC3339Nano,
	"2006-01-02 15:04:05.999999999Z07:00",
	"2006-01-02 15:04:05.999999999",
	"2006-01-02T15:04:05.999999999",
	"2006-01-02 15:04",
	time.DateOnly,
}

// parseTime returns the time in text, or the zero time if it is unreadable.
func parseTime(text string) time.Time {
	text = strings.TrimSpace(text)
	if us, err := strconv.ParseInt(text, 10, 64); err == nil { // a driver that returns numbers as text
		return time.UnixMicro(us).UTC()
	}

	for _, layout := range textLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UTC()
		}
	}

	return time.Time{}
}
