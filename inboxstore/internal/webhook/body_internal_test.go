package webhook

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestB1_OnlyUncompressedJSONThatClosesTooMuchIsATail(t *testing.T) {
	for name, test := range map[string]struct {
		content, contentType, encoding string
		isTail                         bool
	}{
		"it closes first":        {content: `1}, {"a": 2}`, contentType: "application/json", isTail: true},
		"it reopens what closed": {content: `], "b": [{}`, contentType: "application/ld+json", isTail: true},
		"brackets in a string":   {content: `{"a": "\"}}"}`, contentType: "application/json"},
		"another content type":   {content: `1}`, contentType: "text/plain"},
		"compressed":             {content: `1}`, contentType: "application/json", encoding: "gzip"},
		"UTF-16":                 {content: "\x001\x00}", contentType: "application/json"},
		"no bracket at its end":  {content: `}, 1`, contentType: "application/json"},
	} {
		request := &http.Request{Header: http.Header{"Content-Type": {test.contentType}, "Content-Encoding": {test.encoding}}}

		assert.Equal(t, test.isTail, isJSONTail(request, []byte(test.content)), name)
	}
}
