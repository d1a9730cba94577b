package console_test

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

// shownPayload returns the text content of the page's payload element.
func shownPayload(t *testing.T, page string) string {
	t.Helper()
	element := regexp.MustCompile(`(?s)<pre class="payload">\n?(.*?)</pre>`).FindStringSubmatch(page)
	require.NotNil(t, element, page)
	return html.UnescapeString(regexp.MustCompile(`</?(details|summary|span)( open)?>`).ReplaceAllString(element[1], ""))
}

// copyLabels returns the labels of the page's copy buttons that are hidden without JavaScript.
func copyLabels(page string) (labels []string) {
	for _, button := range regexp.MustCompile(`<span class="script copy" hidden><button [^>]*>([^<]*)<`).FindAllStringSubmatch(page, -1) {
		labels = append(labels, button[1])
	}
	return labels
}

func TestE4_FoldedPayloadStaysText(t *testing.T) {
	b := withContent(t, `{"z":{"</summary><b>":[12345678901234567890,"</details></pre>"]},"a":1.10}`, nil)
	b.access.Replay = false // the edit form has the payload too
	page := b.get(t, "inbox/1", http.StatusOK)

	const want = `{
  "z": {
    "</summary><b>": [
      12345678901234567890,
      "</details></pre>"
    ]
  },
  "a": 1.10
}`

	require.Equal(t, want, shownPayload(t, page)) //nolint:testifylint // JSONEq ignores key order and rounds large numbers
	require.Equal(t, 2, strings.Count(page, "<details open><summary><span>"))
	require.Equal(t, 1, strings.Count(page, "12345678901234567890"))
	require.NotContains(t, page, "<b>")

	b.access.Payloads = false
	require.Equal(t, []string{"Copy ID"}, copyLabels(b.get(t, "inbox/1", http.StatusOK)))
}

func TestE4_CopyButtonNamesDifferences(t *testing.T) {
	for name, test := range map[string]struct{ payload, shown, label, warning string }{
		"leading newline": {"\ntext", "\ntext", "Copy payload", ""},
		"empty":           {"", "", "", ""},
		"control":         {"a\x1bb\u202e", "a�b�", "Copy payload as shown", "control characters"},
		"CRLF":            {"a\r\nb", "a\nb", "Copy payload as shown", "CRLF line endings"},
		"binary":          {"\xff<", "2 bytes of binary data, starting with\nff 3c", "", "cannot be copied"},
		"truncated":       {strings.Repeat("x", 256<<10+3), strings.Repeat("x", 256<<10) + "\n… and 3 more bytes", "Copy partial payload", "a copy is incomplete"},
	} {
		t.Run(name, func(t *testing.T) {
			page := withContent(t, test.payload, nil).get(t, "inbox/1", http.StatusOK)
			require.Equal(t, test.shown, shownPayload(t, page))
			require.Equal(t, test.label, strings.Join(copyLabels(page)[1:], ""))
			require.Contains(t, page, test.warning)
			require.Equal(t, test.warning != "", strings.Contains(page, "Download the payload to get its exact bytes."))
		})
	}

	t.Run("ID", func(t *testing.T) {
		b := onSQLite(t)
		b.die(t, "billing", "m\u202e", "no rate")
		page := b.get(t, "inbox/1", http.StatusOK)
		require.Equal(t, "Copy ID as shown", copyLabels(page)[0])
		require.Contains(t, page, "The ID has control characters")
	})
}

func TestE4_CustomPayloadFoldsUnchanged(t *testing.T) {
	b := withContent(t, `{"card":{"number":"secret"}}`, nil)
	var custom string
	b.cfg.Payload = func(string, *message.Message) string { return custom }
	b.serve(t)

	for _, test := range []struct {
		custom, label string
		folds         int
	}{
		{"{\n\t\"card\" : {\n\t\t\"number\":\"***\"\n\t}\n}\n", "Copy payload", 1},
		{"[\n" + strings.Repeat("[\n0\n],\n", 100_000) + "0\n]", "Copy payload", 0},
		{"[\n[\n\"\xff\"\n]\n]", "Copy payload as shown", 1},
	} {
		custom = test.custom
		page := b.get(t, "inbox/1", http.StatusOK)
		require.Contains(t, page, ">"+test.label+"</button>")
		require.Equal(t, test.folds, strings.Count(page, "<summary><span>"))
		require.Less(t, len(page), len(custom)+16<<10)
		require.NotContains(t, page, "secret")
		require.NotContains(t, page, "Download")

		if test.folds > 0 {
			require.Equal(t, strings.ToValidUTF8(custom, "�"), shownPayload(t, page))
		}
	}

	custom = strings.Repeat("x", 1<<20+1)
	require.Contains(t, b.get(t, "inbox/1", http.StatusOK), ">Copy partial payload</button>")
}
