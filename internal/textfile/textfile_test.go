package textfile_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/textfile"
)

func TestDecode(t *testing.T) {
	for name, test := range map[string]struct{ file, want string }{
		"empty":             {file: "", want: ""},
		"only a mark":       {file: "\xff\xfe", want: ""},
		"UTF-8":             {file: "é😀\r\n", want: "é😀\r\n"},
		"UTF-8 with a mark": {file: "\ufeffé😀\r\n", want: "é😀\r\n"},
		"U+FFFD in UTF-8":   {file: "\ufeff\ufffd", want: "\ufffd"},
		"UTF-16LE":          {file: "\xff\xfe\xe9\x00\x3d\xd8\x00\xde", want: "é😀"},
		"UTF-16BE":          {file: "\xfe\xff\x00\xe9\xd8\x3d\xde\x00", want: "é😀"},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := textfile.Decode([]byte(test.file))

			require.NoError(t, err)
			require.Equal(t, test.want, string(text))
		})
	}
}

func TestDecodeRejectsOtherEncodingsAndDamage(t *testing.T) {
	for name, test := range map[string]struct{ file, want string }{
		"Windows-1252":              {file: "a\r\nb\rc\nCaf\xe9", want: "line 4, column 4: invalid character"},
		"Windows-1252 after a mark": {file: "\ufeffé\xe9", want: "line 1, column 2: invalid character"},
		"UTF-16LE without a mark":   {file: "a\x00b\x00", want: "line 1, column 2: zero byte"},
		"UTF-16BE without a mark":   {file: "\x00a\x00b", want: "line 1, column 1: zero byte"},
		"UTF-16 appended to UTF-8":  {file: "a\nb\x00", want: "line 2, column 2: zero byte"},
		"UTF-32LE":                  {file: "\xff\xfe\x00\x00a\x00\x00\x00", want: "line 1, column 1: zero byte"},
		"UTF-32BE":                  {file: "\x00\x00\xfe\xff\x00\x00\x00a", want: "line 1, column 1: zero byte"},
		"truncated UTF-16":          {file: "\xff\xfea\x00b", want: "line 1, column 2: invalid character"},
		"lone high surrogate":       {file: "\xff\xfea\x00\x3d\xd8b\x00", want: "line 1, column 2: invalid character"},
		"lone low surrogate":        {file: "\xff\xfea\x00\x00\xdeb\x00", want: "line 1, column 2: invalid character"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := textfile.Decode([]byte(test.file))

			require.ErrorContains(t, err, test.want)
			require.ErrorContains(t, err, "save the file as UTF-8")
		})
	}
}
