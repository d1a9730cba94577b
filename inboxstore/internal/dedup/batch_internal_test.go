package dedup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The tests in this file cover the results of statements that SQLite does not have.

// batchOf returns the batch of distinct keys, before its insert.
func batchOf(keys ...inbox.Key) *keyBatch {
	b := &keyBatch{keys: keys, slotByIdentity: map[Identity]int{}}
	for slot, key := range keys {
		b.results = append(b.results, inbox.InFlight)
		b.rows = append(b.rows, newKeyJSON(key, slot))
		b.slotByIdentity[Identities(key)[0]] = slot
	}
	return b
}

func TestA1_InsertReportsAllKeysOrListsThoseOfTheBatch(t *testing.T) {
	for inserted, want := range map[string][]inbox.Outcome{
		"all":   {inbox.Fresh, inbox.Fresh},
		`["a"]`: {inbox.InFlight, inbox.Fresh},
	} {
		b := batchOf(inbox.Key{Consumer: "c", MessageID: "b"}, inbox.Key{Consumer: "c", MessageID: "a"})

		require.NoError(t, b.setFresh(inserted))

		require.Equal(t, want, b.results)
		require.ErrorContains(t, b.setFresh(`["other"]`), "not in the batch")
	}
}

func TestA2_KeylessInsertTakesOnlyMessagesWithoutTenantAndKey(t *testing.T) {
	table := &Table{sql: statements{hasKeylessBatch: true}}
	argsOf := func(key inbox.Key) []any {
		_, args := table.insertStatement(batchOf(key), time.Second)
		return args
	}

	require.Equal(t, []any{"1000ms", "c", `["a"]`, 1, `[7]`}, argsOf(inbox.Key{Consumer: "c", MessageID: "a", Digest: 7}))
	require.Contains(t, argsOf(inbox.Key{Consumer: "c", MessageID: "a", Tenant: "acme"})[2], `"tenant":"acme"`)
	require.Contains(t, argsOf(inbox.Key{Consumer: "c", MessageID: "a", IdempotencyKey: "k"})[2], `"key":"k"`)
}

func TestB4_FencedRowIsReadInTheFormOfEachDriver(t *testing.T) {
	for _, test := range []fencedRow{{value: int64(17)}, {value: "17 {public}", path: "{public}"}, {value: []byte("17 {a, b}"), path: "{a, b}"}} {
		row := fencedRow{value: test.value}

		seq, err := row.parse()

		require.NoError(t, err)
		require.EqualValues(t, 17, seq)
		require.Equal(t, test.path, row.path)
	}
}
