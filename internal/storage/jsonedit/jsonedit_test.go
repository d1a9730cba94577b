package jsonedit_test

import (
	"encoding/binary"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
)

var old = []byte(`{"order":1}`)

func encode(t testing.TB, order binary.ByteOrder, units any) []byte {
	data, err := binary.Append(nil, order, units)
	require.NoError(t, err)
	return data
}

func TestF6_EncodingsAreConverted(t *testing.T) {
	for _, want := range []string{"{\r\n\t\"name\": \"Café 東京 😀 \ufeff\"\r\n}\r\n", " []", "7"} {
		check := func(edited []byte, wantNote string) {
			t.Helper()
			got, note, err := jsonedit.Prepare(old, edited, false)
			require.NoError(t, err, "%q", edited)
			require.Equal(t, want, string(got))
			require.Equal(t, wantNote, note)
		}

		check([]byte(want), "")
		check([]byte("\ufeff"+want), "A byte order mark was removed from the new payload.")

		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			check(encode(t, order, utf16.Encode([]rune("\ufeff"+want))), "The new payload was converted from UTF-16 to UTF-8.")
		}
	}
}

func TestF6_InvalidPayloadsAreRejectedUnlessForced(t *testing.T) {
	// The column and wording of a syntax error depend on the Go release.
	for edited, want := range map[string]string{
		"":                              `line 1, column 1: unexpected end`,
		"\ufeff ":                       `line 1, column 1: unexpected end`,
		"{\n\"hunter\":1":               `line 2, column \d+: unexpected end`,
		"\ufeff{\r\n\"hunter\":1,}":     `line 2, column 1[12]: invalid character .* trailing commas`,
		"{\r\n\r\"a\":1 // hunter\r\n}": `line 3, column [67]: invalid character '/'.* without comments`,
		"```json\n{}\n```":              "line 1, column 1: invalid character '`'",
		`[NaN]`:                         `line 1, column [12]: invalid character 'N'`,
		`{'hunter':1}`:                  `line 1, column [12]: .* straight double quotes`,
		`{“hunter”:1}`:                  `line 1, column [12]: invalid character '“'.* straight double quotes`,
		"{\u00a0}":                      `line 1, column [12]: invalid character '\\u00a0'`,
		"{}\x1b":                        `line 1, column [23]: invalid character '\\x1b'`,
		`{"é":1 "hunter":2}`:            `line 1, column [78]: invalid character '"'`,
		`["C:\hunter"]`:                 `line 1, column \d: .*escape`,
		"[\"hunter\nb\"]":               `line 1, column [89]: invalid character '\\n'`,
		"{}\n {}":                       `line 2, column [12]: invalid character '{' after top-level value`,
		strings.Repeat("[", 10001):      `line 1, column \d+: .*exceeded max depth`,
		"\xff\xfe[\x001\x00,\x00]\x00":  `line 1, column [34]: invalid character`,
		"{\n \"é\": \"Caf\xe9\"}":       `line 2, column 11: invalid character, .*Windows-1252; save the file as UTF-8`,
		"\xff\xfe\"\x00\x3d\xd8\"\x00":  `line 1, column 2: invalid character, as in a damaged file`,
		"[\x00]\x00":                    `line 1, column 2: zero byte, .*UTF-16 without a byte order mark`,
		"\xff\xfe\x00\x001\x00\x00\x00": `line 1, column 1: zero byte, as in UTF-32`,
	} {
		_, _, err := jsonedit.Prepare(old, []byte(edited), false)
		require.Error(t, err, "%q", edited)
		require.Regexp(t, want, err.Error(), "%q", edited)
		require.NotContains(t, err.Error(), "hunter")

		got, note, err := jsonedit.Prepare(old, []byte(edited), true)
		require.NoError(t, err)
		require.Equal(t, []byte(edited), got)
		require.Contains(t, note, "forced")
	}
}

func TestF6_OtherPayloadsAreNotChecked(t *testing.T) {
	for old, scalar := range map[string]bool{
		"": false, "text": false, "\x08\x01": false, `{"a":1,}`: false, "[\"\xe9\"]": false, "\ufeff{}": false,
		"1": true, "\n1": true, "null": true, `"text"`: true,
	} {
		for _, edited := range []string{"", "\ufeff{}", "1\x00", "\xff\xfe\x00"} {
			got, note, err := jsonedit.Prepare([]byte(old), []byte(edited), false)
			require.NoError(t, err)
			require.Equal(t, []byte(edited), got)
			require.Equal(t, scalar, note != "", "%q: %s", old, note)
		}
	}
}

func FuzzF6_AcceptedPayloadsAreJSON(f *testing.F) {
	for _, seed := range []string{"{}", "\xff\xfe{\x00}\x00", "\x00\x00\xfe\xff", "\xef\xbb", "\xff\xfe", "[\"\\u12"} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, edited []byte) {
		got, note, err := jsonedit.Prepare(old, edited, false)
		if err != nil {
			require.Regexp(t, `^[^\x00-\x1f]*line \d+, column \d+: [^\x00-\x1f]+; [^\x00-\x1f]+$`, err.Error())
			return
		}
		require.True(t, json.Valid(got) && utf8.Valid(got))
		require.Equal(t, string(got) != string(edited), note != "")
	})
}
