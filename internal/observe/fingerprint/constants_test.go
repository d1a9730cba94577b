package fingerprint

import (
	"fmt"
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

func TestB9_NumbersBeforeConstants(t *testing.T) {
	for message, want := range map[string]string{
		"17 NOT_FOUND":        "## NOT_FOUND",
		"404 NOT FOUND":       "404 NOT FOUND",
		"404 NOT_FOUND_YET":   "# NOT_FOUND_YET",
		"404 NOT_FOUND=3":     "# NOT_FOUND=#",
		"order 404 NOT_FOUND": "order # NOT_FOUND",

		// Another status code.
		"status 502: 404 NOT_FOUND":                "status 502: 404 NOT_FOUND",
		"status 7: 404 NOT_FOUND":                  "status ##: 404 NOT_FOUND",
		"404 NOT_FOUND, 502 BAD_GATEWAY, code 500": "404 NOT_FOUND, 502 BAD_GATEWAY, code 500",

		// An address.
		"404 NOT_FOUND: ann@x.co":         "404 NOT_FOUND: ##@##",
		"<ann503@x.co> got 404 NOT_FOUND": "##@## got 404 NOT_FOUND",
		"503@x.co got 17 NOT_FOUND":       "##@## got ## NOT_FOUND",
		"ann@x.co: 404 NOT_FOUND":         "##@##: 404 NOT_FOUND",
		"ann@x.co code 404 NOT_FOUND":     "##@## code 404 NOT_FOUND",
	} {
		require.Equal(t, want, Text(message), message)
	}
}
