package console

import (
	"encoding/json"
	"fmt"
	"html/template"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file parses the templates, and defines the functions with which they format values.

// templates holds the page templates by name. html/template escapes all stored data for its
// context.
var templates = parseTemplates()

// parseTemplates combines the file of each page with the files that all pages share. The page "now" is the
// overview, and "refused" is the error page. The files are embedded, so a parse error is a bug, and panics.
func parseTemplates() map[string]*template.Template {
	names := []string{
		"now", "failures", "list", "confirm", "changed", "message", "edited",
		"find", "refused", "pause", "reschedule", "erase", "outcome", "invalid_filter",
	}

	pages := map[string]*template.Template{}
	for _, name := range names {
		files := []string{"assets/layout.html", "assets/parts.html", "assets/controls.html", "assets/" + name + ".html"}
		pages[name] = template.Must(template.New(name).Funcs(templateFuncs).ParseFS(assetFiles, files...))
	}

	return pages
}

// templateFuncs holds the functions that the templates can call, by their names in the templates.
var templateFuncs = template.FuncMap{
	"text":     displayText,
	"sanitize": sanitize,
	"ago":      formatRelativeTime,
	"utc":      formatUTC,
	"short":    formatDuration,
	"count":    formatCount,
	"query":    queryString,
	"bytes":    formatSize,
	"moment":   newMoment,
	"failure":  msgstate.DisplayError,
}

// displayText truncates and sanitizes a stored field for display.
func displayText(value any) string { return sanitize(truncate(fmt.Sprint(value), maxFieldBytes)) }

// sanitize replaces invalid UTF-8, bidirectional controls, and control characters other than newline
// and tab. The caller must limit the size of value.
//
// Senders control the text, and such characters could hide or reorder what an operator reads.
func sanitize(value string) string {
	return strings.Map(func(r rune) rune {
		isLayout := r == '\n' || r == '\t'
		if !isLayout && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			return '�'
		}
		return r
	}, strings.ToValidUTF8(value, "�"))
}

// boxOf reports where Store.Find found a message: "inbox" or "outbox". Only an inbox message has a consumer.
func boxOf(f inbox.Finding) string {
	if f.Consumer == "" {
		return "outbox"
	}
	return "inbox"
}

// editorName returns the name to display for the stored editor of a message.
func editorName(stored string) string {
	if stored == rowformat.UnnamedEditor {
		return "an unnamed console user"
	}
	return stored
}

// formatRelativeTime formats a time relative to now, such as "5 min ago" or "in 2 h". It returns a dash for the zero
// time.
func formatRelativeTime(now, at time.Time) string {
	switch d := now.Sub(at); {
	case at.IsZero():
		return "–"
	case d < -time.Second:
		// Rounding down would show a message that was just scheduled for 3 days as due "in 2 d".
		wait := at.Sub(now)
		unit, _ := largestUnit(wait)
		return "in " + formatDuration(wait.Round(unit))
	case d < time.Second:
		return "now"
	default:
		return formatDuration(d) + " ago"
	}
}

// largestUnit returns the largest unit of time that d reaches, from seconds to days.
func largestUnit(d time.Duration) (size time.Duration, name string) {
	switch {
	case d >= 24*time.Hour:
		return 24 * time.Hour, "d"
	case d >= time.Hour:
		return time.Hour, "h"
	case d >= time.Minute:
		return time.Minute, "min"
	}
	return time.Second, "s"
}

// formatDuration formats a duration in its largest unit, rounded down.
func formatDuration(d time.Duration) string {
	size, name := largestUnit(d)
	return fmt.Sprintf("%d %s", d/size, name)
}

// formatUTC formats a time for display, in UTC. It returns "" for the zero time.
func formatUTC(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format("2006-01-02 15:04:05.000 UTC")
}

// formatCount formats a non-negative integer with thousands separators. n can have any integer type, because the
// templates pass several. more reports that n is a lower bound, which is shown as a trailing "+".
func formatCount(n any, more bool) string {
	digits := fmt.Sprint(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	if more {
		digits += "+"
	}
	return digits
}

// formatSize formats a number of bytes. It is exact below 10 KiB, and otherwise rounded down to KiB.
func formatSize(n int64) string {
	if n < 10<<10 {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%d KiB", n>>10)
}

// queryString builds a query string from pairs of name and value. It omits empty values, and truncates
// values that are too long for any search or filter. The result's type keeps html/template from escaping it again.
func queryString(pairs ...any) template.URL {
	v := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if value := fmt.Sprint(pairs[i+1]); value != "" {
			v.Set(fmt.Sprint(pairs[i]), truncate(value, maxFieldBytes))
		}
	}
	return template.URL(v.Encode())
}

// asJSON formats metadata for the edit form. Encoding a map of strings cannot fail.
func asJSON(m map[string]string) string {
	encoded, _ := json.MarshalIndent(m, "", "  ")
	return string(encoded)
}
