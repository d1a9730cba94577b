package console

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzE4_IndentMatchesTheStandardLibrary(f *testing.F) {
	for _, seed := range []string{
		``, `{`, `1.10`, `"["`, ` [ ] `, `[[],{},[{}],""]`, `{"a":{"b":[1e400,null]},"c":{}}`, `["]]\"[,:","\\",{"\\\"":"<é>"}]`,
		`1 2`, `{"a":1,"a":2}`, `"\u0041\/\ud800"`, "[\"\xff\"]",
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, payload []byte) {
		var out bytes.Buffer
		if json.Indent(&out, payload, "", "  ") != nil {
			_, ok := indentJSON(payload, maxFormattedBytes)
			require.False(t, ok)
			return
		}

		want := string(bytes.TrimSpace(out.Bytes()))
		got, ok := indentJSON(payload, len(want))
		require.True(t, ok)
		require.Equal(t, want, got)

		_, ok = indentJSON(payload, len(want)-1)
		require.False(t, ok)
	})
}
