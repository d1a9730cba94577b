//go:build extended

package search_test

import (
	"encoding/json"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// lookalikes holds texts that a pattern, an escape or a collation could confuse. None contains another.
var lookalikes = []string{
	"10%x", "100x", "a_b", "a-b", "c.*d", "cd",
	"O'Neil", "O''Neil", `say "hi"`, "say hi", `C:\tmp`, "C:tmp", "<b>&+=#?",
	"Müller", "MÜLLER", "müller", "Muller", "Mu\u0308ller", "Straße", "Strasse", "注文", "🎁", "🎂",
}

func TestE13_PayloadTextIsLiteralOnEveryDatabase(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, b *box) {
		b.fill(fill{count: 3*len(lookalikes) + 2, payload: "\x00\xc3\x28\xff"})
		b.setPayload(3*len(lookalikes)+1, "")

		for i, text := range lookalikes {
			b.setPayload(3*i+1, text)
			b.setPayload(3*i+2, object(t, "name", text))
			b.setPayload(3*i+3, "\x00\xff\xc3"+text+"\x80\x00")
		}

		o := newOperator(b)
		for i, text := range lookalikes {
			for _, state := range []string{"dead", "any"} {
				assert.Equal(t, []int{3*i + 3, 3*i + 2, 3*i + 1}, o.list(state, url.Values{"payload": {text}}).found, "%s in %s", text, state)
			}
		}

		assert.Equal(t, []int{3, 2, 1}, o.list("dead", url.Values{"payload": {"%"}}).found)
		o.replay(url.Values{"payload": {"_"}})
		assert.ElementsMatch(t, []int{7, 8, 9}, b.numbers("state <> 'dead'"))
	})
}

func TestE13_MetadataEntryIsLiteral(t *testing.T) {
	const key = `k%_'"\.ü🎁`
	onEveryDatabase(t, func(t *testing.T, b *box) {
		b.fill(fill{count: 3 * len(lookalikes)})
		for i, text := range lookalikes {
			b.setMetadata(3*i+1, object(t, key, text))
			b.setMetadata(3*i+2, object(t, key, text+" "))
			b.setMetadata(3*i+3, object(t, "other", text))
		}

		o := newOperator(b)
		for i, text := range lookalikes {
			assert.Equal(t, []int{3*i + 1}, o.list("dead", url.Values{"metadata": {key + "=" + text}}).found, text)
		}

		assert.Empty(t, o.list("any", url.Values{"metadata": {key + "=" + needle}}).found)
		o.replay(url.Values{"metadata": {key + "=" + lookalikes[0]}})
		assert.Equal(t, []int{1}, b.numbers("state <> 'dead'"))
	})
}

func object(t *testing.T, key, value string) string {
	data, err := json.Marshal(map[string]string{key: value})
	require.NoError(t, err)
	return string(data)
}
