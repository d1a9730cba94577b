// Package output formats tables, timestamps and untrusted text for a terminal.
package output

import (
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// line writes a line of a table. Cells come from rows as they are; none can end its line or its column.
func Row(w io.Writer, cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		texts[i] = printable(fmt.Sprint(cell))
	}
	_, _ = fmt.Fprintln(w, strings.Join(texts, "\t"))
}

// field writes a name and a value, unless the value is empty.
func Field(w io.Writer, name string, value any) {
	if value != "" && value != 0 {
		Row(w, name+":", value)
	}
}

// printable replaces what a terminal would obey instead of showing: control characters, and those that
// turn the direction of text.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '�'
	}, text)
}

// cut bounds the text of a cell in a table.
func Truncate(text string) string {
	const limit = 80
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}

// at shows a time, or nothing for the zero time.
func Time(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

// moment is a time in JSON; nil for the zero time.
func JSONTime(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// clean makes text from outside fit for a terminal, line by line.
func Clean(text string, limit int) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = printable(inbox.Clean(line, limit))
	}
	return strings.Join(lines, "\n")
}
