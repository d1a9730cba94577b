package console_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFindRejectsARepeatedParameter(t *testing.T) {
	b := onSQLite(t)

	for _, query := range []string{
		"id=a&id=b",
		"key=a&key=b",
		"key=a&tenant=acme&tenant=other",
		"id=a&consumer=billing&consumer=mailing",
	} {
		require.Contains(t, b.get(t, "find?"+query, http.StatusBadRequest), "is repeated", query)
	}
}
