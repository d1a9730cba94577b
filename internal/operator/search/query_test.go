package search

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestE13_PayloadTextIsLiteral(t *testing.T) {
	for _, c := range []struct {
		payload      string
		hits, misses []string
	}{
		{`50% off a_b 'x' "y" C:\new`, []string{"50%", "a_b", "'x'", `"y"`, `C:\new`}, []string{"5%f", "5_%", "OFF", "C: ", "C:\n"}},
		{"\xff\x00Müller\x80", []string{"Müller"}, []string{"Muller", "müller", "\ufffd"}},
		{`{"order":526,"at":"10:30"}`, []string{`"order":526,`, `"order": 526,`}, []string{"10: 30", "order 526", `"order": 52,`}},
		{"\ufeff{\r\n\t\"order\" : 526\r\n}", []string{`"order":526}`, `"order": 526`, "526}"}, []string{"527"}},
		{`{"name":"M\u00fcller \u0026 \"Co\" \ud83d\ude00 a\/b"}`, []string{`Müller & "Co" 😀 a/b`, `"name": "M\u00fc`, `"name": "Mü`}, []string{"Müller&"}},
		{`["\\u00fc\\","a:b"]`, []string{`\u00fc`}, []string{"ü", "a: b"}},
		{`not JSON: M\u00fcller`, []string{`M\u00fc`}, []string{"Müller"}},
	} {
		for _, text := range c.hits {
			require.True(t, Query{Payload: text}.Matcher().MatchesPayload([]byte(c.payload)), "%q in %q", text, c.payload)
		}
		for _, text := range c.misses {
			require.False(t, Query{Payload: text}.Matcher().MatchesPayload([]byte(c.payload)), "%q in %q", text, c.payload)
		}
	}
}

func TestE13_MetadataMatchesAWholeEntry(t *testing.T) {
	for _, queue := range []string{"", "billing"} {
		m := Message{Metadata: `{"order":"526","token":"YQ==","empty":"","name":"a\u0026ü"}`,
			Queue: queue}

		for entry, want := range map[string]bool{
			"order=526": true, "order = 526": true, "token=YQ==": true, "empty=": true, "name=a&ü": true,
			"order=52": false, "Order=526": false, "token=526": false, "absent=": false,
		} {
			require.Equal(t, want, Query{Metadata: entry}.Matcher().MatchesMetadata(m), entry)
		}

		for _, m.Metadata = range []string{"", "null", "order=526", "[]"} {
			require.False(t, Query{Metadata: "order=526"}.Matcher().MatchesMetadata(m))
		}
	}
}

func TestValidateNamesTheFieldButNotTheText(t *testing.T) {
	for q, want := range map[Query]string{
		{Metadata: "secret"}:                     "M must have the form KEY=VALUE",
		{Metadata: "=secret"}:                    "M must have the form KEY=VALUE",
		{Payload: strings.Repeat("secret", 200)}: "P has 1200 bytes; use at most 1024",
		{Payload: "secret\xff"}:                  "P is not text",
		{Payload: " \u00a0", IgnoreCase: true}:   "P has only spaces",
		{Metadata: " =secret", IgnoreCase: true}: "M must have the form KEY=VALUE",
	} {
		err := q.Validate("P", "M")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}
