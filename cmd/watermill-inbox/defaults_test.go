package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// A default that a guide gives in parentheses after a flag of forward is that of the flag.
func TestDocumentedDefaults(t *testing.T) {
	help := environment{}.ok(t, "forward", "--help")
	for page, text := range testutil.Pages(t, "*.md") {
		for _, m := range regexp.MustCompile("`(--[a-z-]+)`\\s\\(([0-9][^)]*)\\)").FindAllStringSubmatch(text, -1) {
			if strings.Contains(help, m[1]+" ") {
				value := strings.NewReplacer(" days", "d", " h", "h0m0s", " min", "m0s", " s", "s").Replace(m[2])
				require.Regexp(t, regexp.QuoteMeta(m[1])+` .*\(default `+value+`\)`, help, "%s gives another default of %s", page, m[1])
			}
		}
	}
}
