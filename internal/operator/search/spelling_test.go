package search

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// A sender can repeat a name, or write invalid UTF-8. The text after either must still be searched.
func TestSpellingCoversTheWholePayload(t *testing.T) {
	compact := []byte(`{"a":"` + "\xff" + `","a":["b:\u00e9",1.10]}`)

	for s, want := range map[spelling]string{
		{spaceAfterColon: true}: `{"a": "` + "\xff" + `","a": ["b:\u00e9",1.10]}`,
		{unescaped: true}:       `{"a":"` + "\xff" + `","a":["b:é",1.10]}`,
	} {
		assert.Equal(t, want, string(s.apply(compact)), "%+v", s)
	}
}
