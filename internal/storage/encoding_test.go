package storage_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

type answer string

func (a answer) Error() string    { return string(a) }
func (a answer) SQLState() string { return string(a) }

func TestD6_EscapedTextMeansTheSame(t *testing.T) {
	for _, text := range []string{"", "plain", "Łukasz 😀 …", "\\ \" \n"} {
		quoted, err := json.Marshal(text)
		require.NoError(t, err)
		escaped := storage.EscapeASCII(string(quoted))
		require.Regexp(t, `\A[\x20-\x7e]*\z`, escaped)

		var back string
		require.NoError(t, json.Unmarshal([]byte(escaped), &back))
		require.Equal(t, text, back)
	}
}

func TestD6_OnlyAnEncodingIsAReasonToEscape(t *testing.T) {
	for _, c := range []struct {
		err  error
		want []string
	}{{nil, []string{"Ł"}}, {errors.New("other"), []string{"Ł"}}, {answer("23505"), []string{"Ł"}}, {answer("22P05"), []string{"Ł", `\u0141`}}} {
		var written []string
		err := storage.RetryEscaped(func(text func(string) string) error {
			written = append(written, text("Ł"))
			return c.err
		})
		require.Equal(t, c.err, err)
		require.Equal(t, c.want, written)
	}
}
