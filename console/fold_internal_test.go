package console

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// marked joins segments, with the given marks around each fold.
func marked(segments []segment, opens, closes string) string {
	var out strings.Builder
	for _, s := range segments {
		if s.Opens {
			out.WriteString(opens + s.Text + "\n")
		} else {
			out.WriteString(s.Text)
		}

		if s.Closes {
			out.WriteString(closes)
		}
	}

	return out.String()
}

func TestFoldFindsNestedValues(t *testing.T) {
	for _, want := range []string{
		"{\n«  \"a\": [\n«    {\n      \"b\": 1\n»    }\n»  ],\n  \"c\": []\n}",
		"[\n«\t{\n\t\t\"]\\\"{\": \"\\\\\"\n»«\t}, {\n\t\t\"b\": 2\n»\t}\n]",
		"{\n  \"a\": \"\xff\",\n«  \"a\": [\n    1\n»  ]\n}",
		`{"compact":{"a":[1]}}`,
		"[[\n1], [\n], [1,\n2\n]]",
		"not JSON [\n[\n1\n]\n]",
	} {
		require.Equal(t, want, marked(splitAtFolds(strings.NewReplacer("«", "", "»", "").Replace(want)), "«", "»"))
	}
}

func TestE4_FoldsAreLimited(t *testing.T) {
	array := func(n int, element string) string {
		return "[\n" + strings.Repeat(element+",\n", n-1) + element + "\n]"
	}
	for name, test := range map[string]struct {
		text  string
		folds int
	}{
		"at the limit":     {array(maxFolds, array(1, "0")), maxFolds},
		"wide":             {array(100_000, array(1, "0")), 0},
		"wide lower level": {array(3, array(maxFolds, array(1, "0"))), 3},
		"deep":             {strings.Repeat("[\n", 5000) + "0" + strings.Repeat("\n]", 5000), maxFoldDepth},
	} {
		require.Equal(t, test.folds, strings.Count(marked(splitAtFolds(test.text), "«", ""), "«"), name)
	}
}

func FuzzE4_FoldPreservesText(f *testing.F) {
	for _, seed := range []string{``, `]`, `{"a":{"b":[1e400,{"c":"}\n"}]},"d":[[],[0]]}`, "\n[[\n[\n1\n]\n], [\n\n]]\n"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, payload string) {
		indented, _ := indentJSON([]byte(payload), maxFormattedBytes)
		for _, text := range []string{payload, indented} {
			segments := splitAtFolds(text)
			require.Equal(t, text, marked(segments, "", ""))
			require.Len(t, marked(segments, "x", ""), len(marked(segments, "", "x")), "every fold is closed")
		}
	})
}
