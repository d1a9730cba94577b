package fingerprint_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/quick"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
)

func TestText(t *testing.T) {
	for message, want := range map[string]string{
		"rate is missing":                                   "rate is missing",
		"order 17: rate is missing":                         "order #: rate is missing",
		"order-17 took 1,000.50 EUR":                        "order-# took # EUR",
		"a balance of -17 or 1.5e-07":                       "a balance of # or #",
		"no customer 0198c6d2-70f4-7d1e-9b39-4f0c2f1be5a1 ": "no customer #",
		"no customer 01K6Z8Q3W4JX9V7T2M5N8P0R1S":            "no customer #",
		"dial tcp 127.0.0.1:5432: connect: refused":         "dial tcp #: connect: refused",
		"x509: certificate signed by unknown authority":     "x#: certificate signed by unknown authority",
		"HTTP 503 after 1200ms, 150µs, 1m30s, 1.5s or 2h":   "HTTP 503 after #, #, #, # or #",
		"cus_9x8ab, deadbeef, 0xff, 0x1f3a":                 "cus_#, #, #, #",
		"at 2026-12-20T10:04:05Z":                           "at #Z",
		"\n  panic: no rate \ngoroutine 17 [running]":       "panic: no rate",
		"2 errors occurred:\n\t* no rate\n\t* no tax\n\n":   "# errors occurred:  * no rate  * no tax",
		"no rate:\torder\u00a017\x1b[0m \xff":               "no rate:  order  #�[# �",
		"größe 12 für Müller":                               "größe # für Müller",
		"":                                                  fingerprint.Empty,
		" \n":                                               fingerprint.Empty,
	} {
		require.Equal(t, want, fingerprint.Text(message), message)
	}
}

// A UUID is masked as a whole, regardless of its digits.
func TestTextWithoutUUIDs(t *testing.T) {
	random := rand.New(rand.NewPCG(22, 0))
	for range 1000 {
		id := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, random.Uint64()), random.Uint64())
		message := fmt.Sprintf("no customer %x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
		require.Equal(t, "no customer #", fingerprint.Text(message), message)
	}
}

// Long errors that differ anywhere in their words have different fingerprints. Numbers of any length are ignored.
func TestTextOfLongErrors(t *testing.T) {
	long := strings.Repeat("a column of it, ", 20)
	text := fingerprint.Text("order 7: " + long + "no rate")
	require.LessOrEqual(t, len(text), 300)
	require.Equal(t, text, fingerprint.Text("order 1,000.50: "+long+"no rate"))
	require.NotEqual(t, text, fingerprint.Text("order 7: "+long+"no customer"))
	require.NotEqual(t, text, fingerprint.Text("order 7: "+long[16:]+"another one, "+"no rate"))
	require.LessOrEqual(t, len(fingerprint.Text(strings.Repeat("ö", 2000))), 300)

	stored := func(message string) string { return message[:2048] + "…" }
	long = strings.Repeat(long, 10)
	require.Equal(t, fingerprint.Text(stored("order 7: "+long)), fingerprint.Text(stored("order 1,000.50: "+long)))
}

// The literal used in database searches occurs in every error with that fingerprint. The fingerprint is printable.
func TestLiteral(t *testing.T) {
	require.Equal(t, ": rate is missing", fingerprint.Literal("order #: rate is missing"))
	require.Equal(t, "* no rate", fingerprint.Literal("# err:  * no rate"))
	require.Empty(t, fingerprint.Literal("#"))
	require.Empty(t, fingerprint.Literal(fingerprint.Empty))

	holds := func(message string) bool {
		text := fingerprint.Text(message)
		return strings.Contains(message, fingerprint.Literal(text)) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
	}

	require.NoError(t, quick.Check(func(words []string, numbers []uint16, bytes []byte) bool {
		message := strings.Join(words, " ")
		for _, n := range numbers {
			message += string(rune('!'+n%90)) + strings.Repeat("7", int(n%3))
		}
		return holds(message) && holds(string(bytes))
	}, nil))

	random := rand.New(rand.NewPCG(22, 1))
	parts := []string{" ", "\t", "  ", "\n", ":\n", "* ", "-", "+", ".", "…", "#", "�", "\xff", "µs", "é", "17", "0x", "e", "ab", "rate"}
	for range 20_000 {
		var message strings.Builder
		for range 1 + random.IntN(300) {
			message.WriteString(parts[random.IntN(len(parts))])
		}
		require.True(t, holds(message.String()), "%q", message.String())
	}
}

func BenchmarkText(b *testing.B) {
	message := strings.Repeat("order 17: no rate at 10:04, ", 8)[:200]
	for b.Loop() {
		fingerprint.Text(message)
	}
}
