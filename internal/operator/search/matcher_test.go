package search

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/unicode/norm"
)

// marked returns the payload with brackets around the match, or "" if there is none.
func marked(q Query, payload string) string {
	m := q.Matcher().Locate([]byte(payload))
	if len(m.Text) == 0 {
		return ""
	}
	return string(m.Before) + "⟦" + string(m.Text) + "⟧" + string(m.After)
}

func TestE13_IgnoreCaseInPayloads(t *testing.T) {
	for _, c := range []struct{ payload, text, want string }{
		{`{"to":"Billing@Example.com"}`, "billing@EXAMPLE.com\u00a0\t", `{"to":"⟦Billing@Example.com⟧"}`},
		{"ORD-526", "\ufeff ord-526\u200b\r\n", "⟦ORD-526⟧"},
		{"Herr MÜLLER!", "mu\u0308ller", "Herr ⟦MÜLLER⟧!"},
		{"é Mu\u0308ller!", "MÜLLER", "é ⟦Mu\u0308ller⟧!"},
		{"ß Große Straße 1", "STRASSE", "ß Große ⟦Straße⟧ 1"},
		{"Straße", "stras", "⟦Straß⟧e"},
		{"ΟΔΟΣ Иванов", "οδος иванов", "⟦ΟΔΟΣ Иванов⟧"},
		{"No. ５２６, Acme\u00a0Ltd", "526, acme ltd", "No. ⟦５２６, Acme\u00a0Ltd⟧"},
		{norm.NFD.String("한글"), "한글", "⟦" + norm.NFD.String("한글") + "⟧"},
		{`{"name":"M\u00dcLLER"}`, `"Name": "müller`, `{⟦"name": "MÜLLER⟧"}`},
		{"\xff\x00MÜLLER\xc3", "müller", "\xff\x00⟦MÜLLER⟧\xc3"},
		{"cafe\u0301", "cafe", "⟦cafe⟧\u0301"}, // as in an exact search
		{"ㅋㅋㅠㅠ ann@example.com", "ANN@example.com", "ㅋㅋㅠㅠ ⟦ann@example.com⟧"},
		{"Müller", "muller", ""},
		{"café", "CAFE", ""},
		{"order  526", "order 526", ""},
		{"a\xffb", "a\ufffdb", ""},
	} {
		q := Query{Payload: c.text, IgnoreCase: true}
		require.Equal(t, c.want, marked(q, c.payload))
		require.Equal(t, c.want != "", q.Matcher().MatchesPayload([]byte(c.payload)), "%q in %q", c.text, c.payload)
	}
}

func TestE13_IgnoreCaseInMetadata(t *testing.T) {
	m := Message{Metadata: `{"Order":" ORD-526 ","name":"Müller","empty":""}`}
	for entry, want := range map[string]string{
		" order = ord-526\t": "Order= ORD-526 ", "NAME=MU\u0308LLER": "name=Müller", "Empty= ": "empty=",
		"order=ord-52": "", "name=muller": "", "order=": "", "absent=": "",
	} {
		require.Equal(t, want, Query{Metadata: entry, IgnoreCase: true}.Matcher().Entry(m), entry)
	}
}

func TestLocatePrefersAWholeWord(t *testing.T) {
	for _, q := range []Query{{Payload: "526"}, {Payload: "526", IgnoreCase: true}} {
		require.Equal(t, "é 4526 5260 #⟦526⟧,", marked(q, "é 4526 5260 #526,"))
		require.True(t, q.Matcher().Locate([]byte("526")).WholeWord)
		require.Equal(t, "é⟦526⟧ 1526", marked(q, "é526 1526"))
		require.False(t, q.Matcher().Locate([]byte("é526 1526")).WholeWord)
	}
}

// A match is located by adding the sizes of the folded characters before it.
func TestLocateAfterAnyCharacter(t *testing.T) {
	m := Query{Payload: "<X>", IgnoreCase: true}.Matcher()
	for r := range rune(0x20000) {
		before := "a" + string(r) + "ㅋ" + string(r) + string(r)
		if found := m.Locate([]byte(before + "<x>")); string(found.Before) != before || string(found.Text) != "<x>" {
			t.Fatalf("%U: %q", r, found.Text)
		}
	}
}

func TestE13_IgnoreCaseOnlyAddsMatches(t *testing.T) {
	parts := []string{"a", "S", " ", "ß", "İ", "ﬁ", "é", "\u0301", "\u0323", "\u0345", "ᄒ", "ᅡ", "ㅋ", "ㅠ", "ｶ", "ﾞ", "😀", "\u200d", "\ufffd", "\xff", "\xe2\x82", "\xf0"}
	random := rand.New(rand.NewPCG(1, 2))
	text := func(parts []string, most int) string {
		var b strings.Builder
		for range random.IntN(most + 1) {
			b.WriteString(parts[random.IntN(len(parts))])
		}
		return b.String()
	}

	for range 5000 {
		q := Query{Payload: text(parts[:len(parts)-3], 3), IgnoreCase: true}
		if !q.Active() || q.Validate("", "") != nil {
			continue
		}

		payload := text(parts, 6) + q.Payload + text(parts, 6)
		m := q.Matcher().Locate([]byte(payload))
		require.NotEmpty(t, m.Text, "%q in %q", q.Payload, payload)
		require.Equal(t, payload, string(m.Before)+string(m.Text)+string(m.After))
		require.True(t, q.Matcher().MatchesPayload(m.Text), "%q in %q of %q", q.Payload, m.Text, payload)
	}
}
