package jsonedit_test

import (
	"encoding/binary"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/base/jsonedit"
)

var old = []byte(`{"order":1}`)

func encode(t testing.TB, order binary.ByteOrder, units any) []byte {
	data, err := binary.Append(nil, order, units)
	require.NoError(t, err)
	return data
}

func TestF6_EncodingsAreConverted(t *testing.T) {
	for _, want := range []string{"{\r\n\t\"name\": \"Café 東京 😀 \ufffd\ufeff\"\r\n}\r\n", " []", "7"} {
		check := func(edited []byte, wantNote string) {
			t.Helper()
			got, note, err := jsonedit.Prepare(old, edited, false)
			require.NoError(t, err, "%q", edited)
			require.Equal(t, want, string(got))
			require.Equal(t, wantNote, note)
		}

		check([]byte(want), "")
		check([]byte("\ufeff"+want), "A byte order mark was removed from the new payload.")

		for name, order := range map[string]binary.ByteOrder{"LE": binary.LittleEndian, "BE": binary.BigEndian} {
			for _, text := range []string{want, "\ufeff" + want} {
				check(encode(t, order, utf16.Encode([]rune(text))), "The new payload was converted from UTF-16"+name+" to UTF-8.")
				check(encode(t, order, []rune(text)), "The new payload was converted from UTF-32"+name+" to UTF-8.")
			}
		}
	}
}

func TestF6_InvalidPayloadsAreRejectedUnlessForced(t *testing.T) {
	for edited, want := range map[string]string{
		"":                             "line 1, column 1: the payload is empty; supply",
		"\ufeff \n":                    "line 1, column 1: the payload is empty",
		"{\n \"é\": \"Caf\xe9\"}":      "line 2, column 11: byte 0xE9 is not valid UTF-8, so the text may be in a code page such as Windows-1252; save the file as UTF-8",
		"\ufeff{\"é\":1,\r\n}":         "line 1, column 7: trailing comma; remove it",
		"{\r\n\r\"a\":1 // one\r\n}":   "line 3, column 7: JSON does not allow comments",
		"```json\n{}\n```":             "line 1, column 1: Markdown code fence",
		`[NaN]`:                        "line 1, column 2: JSON does not allow NaN",
		`[-Infinity]`:                  "line 1, column 3: JSON does not allow NaN or Infinity",
		`{'a':1}`:                      `line 1, column 2: unexpected '\''; enclose strings`,
		`{“a”:1}`:                      `line 1, column 2: unexpected '“'; enclose strings`,
		"{\u00a0}":                     `line 1, column 2: unexpected '\u00a0' outside a string`,
		"{}\x1b":                       `line 1, column 3: unexpected '\x1b' outside a string`,
		`{a:1}`:                        "line 1, column 2: unexpected 'a'; write a key in double quotes",
		`{"a" 1}`:                      "line 1, column 6: unexpected '1' after a key; add a colon",
		`{"a":1 "b":2}`:                `line 1, column 8: unexpected '"' after a value; add the missing comma`,
		`{"a":True}`:                   "line 1, column 6: unexpected 'T'; write an object",
		`["\u12g4"]`:                   "line 1, column 7: a string has an invalid escape sequence",
		`["\u12`:                       "line 1, column 7: the JSON ends too early",
		`[nul]`:                        "line 1, column 5: unexpected ']'; write an object",
		`[01]`:                         "line 1, column 3: unexpected '1' after a value",
		`[1e+]`:                        "line 1, column 5: unexpected ']' in a number",
		`[-0.5E3,"\"",true,{},[]}`:     "line 1, column 24: unexpected '}' after a value",
		strings.Repeat("[", 10001):     "line 1, column 10001: the JSON is nested too deeply",
		`[1.]`:                         "line 1, column 4: unexpected ']' in a number",
		`["C:\Users"]`:                 "line 1, column 6: a string has an invalid escape sequence",
		"[\"a\nb\"]":                   `line 1, column 4: a string contains the control character '\n'`,
		"{\"a\":1\n":                   "line 1, column 7: the JSON ends too early",
		"{}\n{}":                       "line 2, column 1: unexpected '{' after the end",
		"{}}":                          "line 1, column 3: unexpected '}' after the end",
		"\xff\xfe[\x001\x00,\x00]\x00": "line 1, column 3: trailing comma",
		"\xff\xfe[\x00]":               "line 1, column 2: the text looks like UTF-16LE, but has an incomplete",
		"\x00\"\xd8\x3d\x00\"":         "line 1, column 2: the text looks like UTF-16BE",
		"\"\x00\x00\x00\x00\x00\x11\x00\"\x00\x00\x00": "line 1, column 2: the text looks like UTF-32LE",
	} {
		_, _, err := jsonedit.Prepare(old, []byte(edited), false)
		require.ErrorContains(t, err, want, "%q", edited)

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
