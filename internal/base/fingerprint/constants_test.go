package fingerprint

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestB9_ConstantsKeepTheirStatusCodes(t *testing.T) {
	for _, format := range []string{
		"%s", "%s: no exchange", `%s "no such order"`, `Post "/pay": %s`, "[%s]", "got %s", "server returned %s.", "request failed with %s", "status %s",
	} {
		for _, status := range []string{"404 NOT_FOUND", "413 PAYLOAD_TOO_LARGE", "429 TOO_MANY_REQUESTS", "503 SERVICE_UNAVAILABLE", "409 CONFLICT"} {
			message := fmt.Sprintf(format, status)
			require.Equal(t, message, Text(message))
		}
	}
}

// The columns plain and previous are the output of earlier releases. They must not change.
func TestB9_ConstantsDoNotChangeEarlierGroups(t *testing.T) {
	cases := []struct{ message, plain, previous, current string }{
		{"404 NOT_FOUND", "# NOT_FOUND", "# NOT_FOUND", "404 NOT_FOUND"},
		{"410 NOT_FOUND", "# NOT_FOUND", "# NOT_FOUND", "410 NOT_FOUND"},
		{"17 NOT_FOUND", "# NOT_FOUND", "# NOT_FOUND", "## NOT_FOUND"},
		{"404 NOT FOUND", "# NOT FOUND", "404 NOT FOUND", "404 NOT FOUND"},
		{"404 NOT_FOUND_YET", "# NOT_FOUND_YET", "# NOT_FOUND_YET", "# NOT_FOUND_YET"},
		{"order 404 NOT_FOUND", "order # NOT_FOUND", "order # NOT_FOUND", "order # NOT_FOUND"},
		{"status 404 NOT_FOUND", "status # NOT_FOUND", "status 404 NOT_FOUND", "status 404 NOT_FOUND"},
		{"got 404 NOT_FOUND", "got # NOT_FOUND", "got # NOT_FOUND", "got 404 NOT_FOUND"},

		// Another status code.
		{"status 502: 404 NOT_FOUND", "status #: # NOT_FOUND", "status 502: # NOT_FOUND", "status 502: 404 NOT_FOUND"},
		{"status 502: 410 NOT_FOUND", "status #: # NOT_FOUND", "status 502: # NOT_FOUND", "status 502: 410 NOT_FOUND"},
		{"status 503: 404 NOT_FOUND", "status #: # NOT_FOUND", "status 503: # NOT_FOUND", "status 503: 404 NOT_FOUND"},
		{"status 7: 404 NOT_FOUND", "status #: # NOT_FOUND", "status ##: # NOT_FOUND", "status ##: 404 NOT_FOUND"},
		{"404 NOT_FOUND, 502 BAD_GATEWAY, code 500", "# NOT_FOUND, # BAD_GATEWAY, code #", "# NOT_FOUND, # BAD_GATEWAY, code 500", "404 NOT_FOUND, 502 BAD_GATEWAY, code 500"},

		// An address.
		{"404 NOT_FOUND: ann@x.co", "# NOT_FOUND: ann@x.co", "# NOT_FOUND: ##@##", "404 NOT_FOUND: ##@##"},
		{"410 NOT_FOUND: bob@x.co", "# NOT_FOUND: bob@x.co", "# NOT_FOUND: ##@##", "410 NOT_FOUND: ##@##"},
		{"<ann503@x.co> got 404 NOT_FOUND", "<ann#@x.co> got # NOT_FOUND", "##@## got # NOT_FOUND", "##@## got 404 NOT_FOUND"},
		{"503@x.co got 17 NOT_FOUND", "#@x.co got # NOT_FOUND", "##@## got # NOT_FOUND", "##@## got ## NOT_FOUND"},

		// In each pair, keeping the second code would add the second message to the first one's group.
		{"ann@x.status: 404 NOT_FOUND", "ann@x.status: # NOT_FOUND", "##@##: 404 NOT_FOUND", "##@##: 404 NOT_FOUND"},
		{"ann@x.co: 404 NOT_FOUND", "ann@x.co: # NOT_FOUND", "##@##: # NOT_FOUND", "##@##: # NOT_FOUND"},
		{"ann@x.co code 404 NOT_FOUND", "ann@x.co code # NOT_FOUND", "##@## code 404 NOT_FOUND", "##@## code 404 NOT_FOUND"},
		{"ann@x.zip code 404 NOT_FOUND", "ann@x.zip code # NOT_FOUND", "##@## code # NOT_FOUND", "##@## code # NOT_FOUND"},
		{"404 Gone@x.co", "# Gone@x.co", "404 ##@##", "404 ##@##"},
		{"404 NOT_FOUND@x.co", "# NOT_FOUND@x.co", "# ##@##", "# ##@##"},
		{"a@x.co got 404 NOT_FOUND=a", "a@x.co got # NOT_FOUND=a", "##@## got 404 NOT_FOUND=a", "##@## got 404 NOT_FOUND=a"},
		{`"a must b"@x.co got 404 NOT_FOUND=a`, `"a must b"@x.co got # NOT_FOUND=a`, "##@## got # NOT_FOUND=a", "##@## got # NOT_FOUND=a"},
	}

	for _, a := range cases {
		require.Equal(t, a.current, Text(a.message))

		for _, b := range cases {
			selects := func(group string) bool {
				return Matches(group, b.message) && strings.Contains(b.message, Literal(group))
			}
			require.Equal(t, a.plain == b.plain, selects(a.plain), "%q, %q", a.plain, b.message)
			require.Equal(t, a.previous == b.previous, selects(a.previous), "%q, %q", a.previous, b.message)
			require.Equal(t, a.current == b.current, selects(a.current), "%q, %q", a.current, b.message)
		}
	}
}

// The fingerprint of a truncated error can end within the reason, where both spellings are equal.
func TestB9_TruncatedConstantsJoinNoEarlierGroup(t *testing.T) {
	for n := truncatedPrefixLength - 20; n < truncatedPrefixLength; n++ {
		message := func(reason string) string {
			return strings.Repeat("x", n) + ": 404 " + reason + " in the archive of orders" + ellipsis
		}
		if group := Text(message("NOT FOUND")); strings.Contains(group, ": 4") {
			require.False(t, Matches(group, message("NOT_FOUND")), n)
		}
	}
}
