package console

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// This file prepares a payload for the message page. The copy buttons copy what the page shows, which can be
// truncated or sanitized. Their labels and warnings tell the user when that differs from the stored text.

// copyButton describes the button that copies a displayed text.
type copyButton struct {
	Text    string // empty for the payload, which the script reads from its element
	Label   string // empty if there is nothing to copy
	Warning string // how the displayed text differs from its source
}

// copyButtonFor returns the button for shown, which the page sanitizes for display. name is the
// text's name in labels, and truncated reports whether the page omits a part.
func copyButtonFor(name, shown string, truncated bool) (b copyButton) {
	switch {
	case truncated:
		b.Label = "Copy partial " + name
		b.Warning = "The " + name + " is too large to display in full, so a copy is incomplete."
	case sanitize(shown) != shown:
		b.Label = "Copy " + name + " as shown"
		b.Warning = "The " + name + " has control characters or invalid UTF-8. The page and a copy have � in their place."
	case shown != "":
		b.Label = "Copy " + name
	}

	return b
}

// copyIDButton returns the button that copies a message ID, as [displayText] displays it.
func copyIDButton(id string) copyButton {
	b := copyButtonFor("ID", id, len(id) > maxFieldBytes)
	b.Text = displayText(id)
	return b
}

// payloadView is a payload as the message page displays it.
type payloadView struct {
	Segments []segment // sanitized
	Copy     copyButton
}

// LeadingNewline reports whether the text starts with a newline. HTML drops the first newline after <pre>, so the
// template must then add one. Segments is never empty.
func (v payloadView) LeadingNewline() bool { return strings.HasPrefix(v.Segments[0].Text, "\n") }

// textView returns the view of a payload's text, split into segments so that the user can collapse nested JSON
// values. The caller must limit the size of shown, and sets truncated if that removed a part.
func textView(shown string, truncated bool) payloadView {
	return payloadView{Segments: splitAtFolds(sanitize(shown)), Copy: copyButtonFor("payload", shown, truncated)}
}

// formatPayload formats a payload for display. JSON is indented without changing its numbers. A binary
// payload is shown as the hex values of its first bytes, and has no copy button.
//
// If the application has set Config.Payload, for example to redact secrets, only that function's result is shown.
func (c *console) formatPayload(d messageDetail) payloadView {
	if c.cfg.Payload != nil {
		custom := c.cfg.Payload(d.TopicName(), d.message())
		return textView(truncate(custom, maxFormattedBytes), len(custom) > maxFormattedBytes)
	}

	payload := d.Payload
	omittedNote := ""
	truncated := len(payload) > maxShownBytes
	if truncated {
		// Cutting inside a character would leave invalid UTF-8, and the text would be taken for binary data below.
		payload = trimPartialRune(payload[:maxShownBytes])
		omittedNote = fmt.Sprintf("\n… and %d more bytes", len(d.Payload)-maxShownBytes)
	}

	if !utf8.Valid(payload) {
		const maxDumpedBytes = 512
		head := payload[:min(len(payload), maxDumpedBytes)]
		dump := fmt.Sprintf("%d bytes of binary data, starting with\n% x", len(d.Payload), head)
		return payloadView{
			Segments: []segment{{Text: dump}},
			Copy:     copyButton{Warning: "A binary payload cannot be copied as text."},
		}
	}

	if indented, ok := indentJSON(payload, indentLimit(len(payload))); ok {
		return textView(indented+omittedNote, truncated)
	}

	// The payload is not JSON, or is too large when indented, so it is shown as plain text. CRLF becomes LF,
	// because sanitize would otherwise show a replacement character at the end of each line.
	shown := strings.ReplaceAll(string(payload), "\r\n", "\n")
	view := textView(shown+omittedNote, truncated)

	// textView sees only the converted text, so it cannot warn of the changed line endings. An existing warning
	// already says that the copy differs.
	if view.Copy.Warning == "" && len(shown) != len(payload) {
		view.Copy.Label = "Copy payload as shown"
		view.Copy.Warning = "The payload has CRLF line endings. The page and a copy have LF in their place."
	}

	return view
}
