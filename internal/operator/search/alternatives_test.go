package search

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var pastedAddress = []string{`"Lee, Ann" <ann@example.com>,`, `Lee, Ann" <ann@example.com`, "ann@example.com"}

func TestAlternativesPreferTheEarlierText(t *testing.T) {
	a := NewAlternatives(pastedAddress, "correlation_id")

	for name, c := range map[string]struct {
		payload, metadata string
		index             int
		entry, located    string
	}{
		"none":             {payload: `{"to":"bob@example.com"}`, index: -1},
		"only the address": {payload: `{"to":"ANN@example.com"}`, index: 2, located: "ANN@example.com"},
		"the whole text, escaped": {
			payload: `{"to":"\"Lee, Ann\" \u003cann\u0040example.com\u003e, Bob"}`, index: 0, located: pastedAddress[0],
		},
		"the metadata": {
			payload: "{}", metadata: `{"correlation_id":"Ann@example.com"}`, index: 2, entry: "correlation_id=Ann@example.com",
		},
		"the payload has an earlier text than the metadata": {
			payload: pastedAddress[1], metadata: `{"correlation_id":"ann@example.com"}`, index: 1, located: pastedAddress[1],
		},
	} {
		t.Run(name, func(t *testing.T) {
			index, entry := a.First(Message{Metadata: c.metadata}, []byte(c.payload))

			require.Equal(t, c.index, index)
			assert.Equal(t, c.entry, entry)
			if index >= 0 {
				assert.Equal(t, c.located, string(a.Locate(index).Text))
			}
		})
	}
}

// Parsing the metadata, and each spelling of the payload, allocates. The allocations therefore count that work.
func TestAlternativesPrepareAMessageOnce(t *testing.T) {
	for name, payload := range map[string]string{
		"plain":   `{"order":526,"to":"Bob@example.com"}`,
		"escaped": `{"order":526,"to":"Bob \u003cbob@example.com\u003e"}`,
	} {
		t.Run(name, func(t *testing.T) {
			msg := Message{Metadata: `{"correlation_id":"checkout"}`, Payload: []byte(payload)}
			allocations := func(texts ...string) float64 {
				a := NewAlternatives(texts, "correlation_id")
				return testing.AllocsPerRun(1000, func() { a.First(msg, msg.Payload) })
			}

			// The race detector makes the pools of package json drop entries, which can change an average by 1.
			assert.InDelta(t, allocations("word"), allocations(pastedAddress...), 1)
		})
	}
}

// The core must reject only payloads that a comparison with every spelling also rejects.
func TestCoreLosesNoMatch(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"a", "B", " ", ":", ",", "{", "：", "<", `"`, `\`, "\n", "ß", "e", "\u0301", "\u0338", "1"}
	randomText := func() string {
		var text strings.Builder
		for range random.IntN(5) {
			text.WriteString(parts[random.IntN(len(parts))])
		}
		return text.String()
	}
	randomPart := func(text string) string {
		runes := []rune(text)
		start := random.IntN(len(runes))
		return string(runes[start : start+1+random.IntN(len(runes)-start)])
	}

	matches := 0
	for range 10_000 {
		payload, err := json.MarshalIndent(map[string]any{randomText(): []any{randomText(), 1}}, "", " ")
		require.NoError(t, err)

		// The texts are parts of one spelling, and of each other, as those of the search box are.
		typedAs := spelling{spaceAfterColon: random.IntN(2) == 0, unescaped: random.IntN(2) == 0}
		text := randomPart(string(bytes.ToUpper(typedAs.apply(compactJSON(payload)))))
		texts := []string{randomText() + text, text, randomPart(text)}
		texts = slices.DeleteFunc(texts, func(text string) bool { return strings.TrimSpace(text) == "" })

		var prepared preparedPayload
		prepared.reset(payload)
		want := slices.IndexFunc(texts, func(text string) bool {
			return prepared.find(Query{Payload: text, IgnoreCase: true}.Matcher().text) != nil
		})

		got, _ := NewAlternatives(texts, "key").First(Message{}, payload)

		require.Equal(t, want, got, "%q in %s", texts, payload)
		if got >= 0 {
			matches++
		}
	}

	require.Greater(t, matches, 5000)
}
