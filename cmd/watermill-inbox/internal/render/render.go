// Package render formats tables, timestamps and untrusted text for a terminal.
package render

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A table pads every row to the width of its longest cell, so one huge cell, or a text with very many lines, would
// multiply the size of the output. These limits prevent that.
const (
	// maxCell limits the bytes of each cell but the last of a row. It exceeds the length of every valid name and ID,
	// so those are never truncated.
	maxCell = 512
	// maxLines limits the lines that [Multiline] indents.
	maxLines = 200
)

// Limits for [Clean], in bytes.
const (
	// MaxQuoted limits an invalid value that an error quotes.
	MaxQuoted = 64
	// MaxSentence limits the description of a message's state, which includes its last error.
	MaxSentence = 1000
)

// Row writes a table row. It replaces control characters, so a cell cannot break the layout.
// It truncates long cells, except the last, which causes no padding.
func Row(w io.Writer, cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		text := fmt.Sprint(cell)
		isLast := i == len(cells)-1
		if !isLast && len(text) > maxCell {
			text = inbox.Clean(text, maxCell)
		}
		texts[i] = printable(text)
	}

	_, _ = fmt.Fprintln(w, strings.Join(texts, "\t"))
}

// Field writes a row with a name and a value, unless the value is the string "" or the int 0. A zero of another type,
// such as int64, is written.
func Field(w io.Writer, name string, value any) {
	if value != "" && value != 0 {
		Row(w, name+":", value)
	}
}

// Multiline is like Field for text that may span several lines, such as a stack trace. It indents
// each further line to the value column, so that the text cannot imitate another field. It keeps
// tabs, so w must be a [tabwriter.Writer] that strips escapes.
func Multiline(w io.Writer, name, text string) {
	label := name + ":"
	lines := 0
	for line := range strings.Lines(text) {
		lines++
		if lines > maxLines {
			Row(w, "", "… use --json to see the remaining lines")
			return
		}

		parts := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		for i, part := range parts {
			parts[i] = printable(part)
		}

		_, _ = fmt.Fprintf(w, "%s\t%s\n", printable(label), strings.Join(parts, literalTab))
		label = ""
	}
}

// literalTab is a tab that does not end a cell, because a [tabwriter.Writer] does not interpret the text between two
// Escape bytes.
var literalTab = string([]byte{tabwriter.Escape, '\t', tabwriter.Escape})

// Line prepares a line of a payload for [Row]. It removes the line ending and expands tabs, both of which Row would
// show as replacement characters.
func Line(line string) string {
	return strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")
}

// printable replaces unprintable characters, including terminal and bidirectional controls.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '�'
	}, text)
}

// Truncate limits a table cell to 80 characters.
func Truncate(text string) string {
	const limit = 80
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}

// Time formats t as RFC 3339 in UTC. It returns "" for the zero time.
func Time(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

// JSONTime returns t in UTC. It returns nil for the zero time, which JSON would otherwise show as a date in year 1.
func JSONTime(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// Clean makes untrusted text a single line that is safe for a terminal, and limits it to limit bytes.
func Clean(text string, limit int) string { return printable(inbox.Clean(text, limit)) }

// CleanLines applies [Clean] to each line of text.
func CleanLines(text string, limit int) string {
	// pgx indents the further lines of an error with a tab, which is not printable. Spaces preserve the indentation.
	lines := strings.Split(strings.ReplaceAll(text, "\n\t", "\n  "), "\n")
	for i, line := range lines {
		lines[i] = Clean(line, limit)
	}
	return strings.Join(lines, "\n")
}
