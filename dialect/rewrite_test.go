package dialect_test

import (
	"math/rand/v2"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// Custom dialects depend on exactly which words are table names.
func TestRewriteMatchesTheGrammarOfTableNames(t *testing.T) {
	grammar := regexp.MustCompile(`\b(inbox_messages|inbox_stored|inbox_failures|outbox_messages|inbox_schema)(_[a-z_]+)?\b`)
	tokens := []string{
		"inbox_messages", "inbox_stored", "inbox_failures", "outbox_messages", "inbox_schema",
		"_", "_ids", "_pkey", "s", "X", "1", " ", "\n", ".", "'", "$", "é", "\xff",
	}

	random := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		sql := ""
		for range random.IntN(8) {
			sql += tokens[random.IntN(len(tokens))]
		}
		require.Equal(t, grammar.ReplaceAllString(sql, `"$0"`), dialect.Names{}.Rewrite(sql), "%q", sql)
	}
}
