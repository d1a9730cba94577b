package render

import (
	"fmt"
	"io"
	"regexp"
	"unicode/utf8"
)

// rawControl matches the terminal and bidirectional controls that encoding/json does not escape.
var rawControl = regexp.MustCompile(`[\x{7f}-\x{9f}\x{61c}\x{200e}\x{200f}\x{202a}-\x{202e}\x{2066}-\x{2069}]`)

// JSONWriter makes JSON safe for a terminal without changing its value: it rewrites control characters in stored
// text as \u escapes. Each write must hold whole characters, because a control that is split between two writes is
// not recognized.
type JSONWriter struct{ To io.Writer }

func (w JSONWriter) Write(p []byte) (int, error) {
	escaped := rawControl.ReplaceAllFunc(p, func(control []byte) []byte {
		r, _ := utf8.DecodeRune(control)
		return fmt.Appendf(nil, `\u%04x`, r)
	})

	if _, err := w.To.Write(escaped); err != nil {
		return 0, err
	}

	// An io.Writer reports how much of p it has consumed, and escaped can be longer than p.
	return len(p), nil
}
