package rowformat

import (
	"fmt"
	"strings"
)

// This file defines how the original version of a dead message is saved before an operator edits it.

// OriginalMark is the start of [OriginalSuffix]. When a dead message is edited, its previous
// version is saved in a row whose consumer or topic has that suffix, as in "billing (as it was 1)".
const OriginalMark = " (as it was"

// OriginalSuffix returns the suffix " (as it was n)". Before the nth edit of a dead message,
// counting from 1, the message is copied to a row whose consumer (in the outbox, topic) ends in
// this suffix.
func OriginalSuffix(n int) string { return fmt.Sprintf("%s %d)", OriginalMark, n) }

// EditorLine returns a line with the name of the person who edited a dead message. The saved copy
// of the unedited message has this line at the start of its last_error column.
func EditorLine(editor string) string { return editor + "\n" }

// OriginalOwner returns the consumer or topic to which a saved original belongs, by removing the [OriginalSuffix]
// from name. If name has no such suffix, it returns name and false.
func OriginalOwner(name string) (owner string, ok bool) {
	at := strings.LastIndex(name, OriginalMark+" ")
	if at < 0 {
		return name, false
	}

	number, closed := strings.CutSuffix(name[at+len(OriginalMark+" "):], ")")
	isNumber := number != "" && strings.Trim(number, "0123456789") == ""
	if !closed || !isNumber {
		return name, false
	}

	return name[:at], true
}

// ParseOriginal reports whether a processed or published row is really the copy of a dead message
// that was saved before an edit. name is the row's consumer or topic, and text is its last_error
// column. In such a copy, name ends in an [OriginalSuffix] and text starts with an [EditorLine].
// ParseOriginal then returns the name without the suffix, the editor's name, and the rest of text.
//
// The suffix alone is not enough, because a user can choose a name that happens to end like it.
func ParseOriginal(name, text string) (owner, editor, lastError string, ok bool) {
	owner, suffixed := OriginalOwner(name)
	editor, lastError, hasEditor := strings.Cut(text, "\n")
	if !suffixed || !hasEditor {
		return name, "", text, false
	}
	return owner, editor, lastError, true
}

// UnnamedEditor is stored as the editor of a message if the console does not know its user's name. Existing rows
// contain this text.
const UnnamedEditor = "somebody at the operator's page"
