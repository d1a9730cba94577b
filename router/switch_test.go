package router_test

import (
	"encoding/json"
	"flag"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// A13: ParseSwitch accepts only the documented values, ignoring case and surrounding spaces.
func TestA13_SwitchTextForms(t *testing.T) {
	for text, want := range map[string]router.Switch{
		"auto": router.Auto, "": router.Auto, "on": router.On, "TRUE": router.On, " On ": router.On,
		"off": router.Off, "false": router.Off,
	} {
		got, err := router.ParseSwitch(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}

	for _, text := range []string{"yes", "1", "onn", "\x00", "automatic"} {
		_, err := router.ParseSwitch(text)
		require.ErrorContains(t, err, "use auto, on, off, true or false", text)
	}
}

func TestA13_SwitchFromJSONAndFlags(t *testing.T) {
	type switches struct{ A, B, C, D, E router.Switch }
	decoded := switches{A: router.Off, B: router.On, C: router.Off, D: router.Auto, E: router.Auto}

	t.Run("decode JSON", func(t *testing.T) {
		var cfg switches
		require.NoError(t, json.Unmarshal([]byte(`{"A":"off","B":true,"C":false,"D":null,"E":"auto"}`), &cfg))
		require.Equal(t, decoded, cfg)

		require.ErrorContains(t, json.Unmarshal([]byte(`{"A":7}`), &cfg), "got float64")
		require.ErrorContains(t, json.Unmarshal([]byte(`{"A":"maybe"}`), &cfg), "maybe")
		require.Equal(t, decoded, cfg, "an invalid value changes nothing")
	})

	t.Run("encode JSON", func(t *testing.T) {
		text, err := json.Marshal(decoded)
		require.NoError(t, err)
		require.JSONEq(t, `{"A":"off","B":"on","C":"off","D":"auto","E":"auto"}`, string(text))

		_, err = json.Marshal(router.Switch(9))
		require.ErrorContains(t, err, "must be router.Auto")
	})

	t.Run("flag", func(t *testing.T) {
		var inbox router.Switch
		flags := flag.NewFlagSet("test", flag.ContinueOnError)
		flags.Var(&inbox, "inbox", "")

		require.NoError(t, flags.Parse([]string{"-inbox", "on"}))
		require.Equal(t, router.On, inbox)
	})
}

// D6: ParseSwitch, Set and JSON decoding agree. The error for invalid input is short and valid UTF-8.
func FuzzD6_Switch(f *testing.F) {
	for _, text := range []string{
		"auto",
		"",
		" On\t",
		"FALSE",
		"true",
		"null",
		"yes",
		"\x00",
		"\xff",
		"o\u212a",
		strings.Repeat("on", 1000),
	} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := router.ParseSwitch(text)
		var set router.Switch
		require.Equal(t, err, set.Set(text))
		require.Equal(t, parsed, set)

		if err != nil {
			require.True(t, utf8.ValidString(err.Error()))
			require.Less(t, len(err.Error()), 300)
			return
		}

		again, err := router.ParseSwitch(parsed.String())
		require.NoError(t, err)
		require.Equal(t, parsed, again)

		quoted, err := json.Marshal(text)
		require.NoError(t, err)
		var read router.Switch
		require.NoError(t, json.Unmarshal(quoted, &read))

		require.Equal(t, parsed, read)
	})
}
