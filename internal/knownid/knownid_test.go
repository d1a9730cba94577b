package knownid_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

func TestJudge(t *testing.T) {
	const placed, paid = 1, 2
	plain := inbox.Key{MessageID: "17", Digest: placed}
	keyed := inbox.Key{MessageID: "17", Digest: placed, Tenant: "shop", IdempotencyKey: "a"}

	for name, c := range map[string]struct {
		earlier knownid.Earlier
		later   inbox.Key
		want    knownid.Verdict
	}{
		"same content":  {earlier: knownid.Earlier{Key: plain}, later: plain, want: knownid.Duplicate},
		"other content": {earlier: knownid.Earlier{Key: plain}, later: inbox.Key{MessageID: "17", Digest: paid}, want: knownid.Conflict},
		"other ID":      {earlier: knownid.Earlier{Key: plain}, later: inbox.Key{MessageID: "18", Digest: placed}, want: knownid.Unrelated},
		"key added":     {earlier: knownid.Earlier{Key: plain}, later: keyed, want: knownid.Duplicate},
		"key removed":   {earlier: knownid.Earlier{Key: keyed}, later: plain, want: knownid.Duplicate},
		"same key with another ID and content": {
			earlier: knownid.Earlier{Key: keyed},
			later:   inbox.Key{MessageID: "18", Digest: paid, Tenant: "shop", IdempotencyKey: "a"},
			want:    knownid.Duplicate,
		},
		"same key without a tenant": {
			earlier: knownid.Earlier{Key: inbox.Key{MessageID: "17", Digest: placed, IdempotencyKey: "a"}},
			later:   inbox.Key{MessageID: "17", Digest: paid, IdempotencyKey: "a"},
			want:    knownid.Duplicate,
		},
		"other key": {
			earlier: knownid.Earlier{Key: keyed},
			later:   inbox.Key{MessageID: "17", Digest: placed, Tenant: "shop", IdempotencyKey: "b"},
			want:    knownid.Conflict,
		},
		"other tenant": {
			earlier: knownid.Earlier{Key: keyed},
			later:   inbox.Key{MessageID: "17", Digest: placed, Tenant: "store", IdempotencyKey: "a"},
			want:    knownid.Conflict,
		},
		"no digest": {earlier: knownid.Earlier{Key: inbox.Key{MessageID: "17"}}, later: plain, want: knownid.Duplicate},
		"no digest and another key": {
			earlier: knownid.Earlier{Key: inbox.Key{MessageID: "17", Tenant: "shop", IdempotencyKey: "b"}},
			later:   keyed,
			want:    knownid.Conflict,
		},
		"dead with the same content": {earlier: knownid.Earlier{Key: plain, Dead: true}, later: plain, want: knownid.Duplicate},
		"dead with other content": {
			earlier: knownid.Earlier{Key: plain, Dead: true},
			later:   inbox.Key{MessageID: "17", Digest: paid},
			want:    knownid.BesideDead,
		},
		"canceled": {earlier: knownid.Earlier{Key: plain, Canceled: true}, later: plain, want: knownid.Duplicate},
		"erased with another key": {
			earlier: knownid.Earlier{Key: inbox.Key{MessageID: "17", Tenant: "shop", IdempotencyKey: "b"}, Erased: true},
			later:   keyed,
			want:    knownid.Duplicate,
		},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, knownid.Judge(c.earlier, c.later)) })
	}
}

func TestDigest(t *testing.T) {
	name := func(value string) map[string]string { return map[string]string{"name": value} }
	placed := knownid.Digest("17", []byte("{}"), name("OrderPlaced"))

	t.Run("is that of stored rows", func(t *testing.T) {
		require.Equal(t, int64(-2482477138806824532), placed)
	})

	t.Run("ignores other metadata, and whether an empty payload is nil", func(t *testing.T) {
		require.Equal(t, placed, knownid.Digest("17", []byte("{}"), map[string]string{"name": "OrderPlaced", "traceparent": "1"}))
		require.Equal(t, knownid.Digest("17", nil, nil), knownid.Digest("17", []byte{}, name("")))
	})

	t.Run("depends on each part and on their boundaries", func(t *testing.T) {
		require.NotContains(t, []int64{
			knownid.Digest("18", []byte("{}"), name("OrderPlaced")),
			knownid.Digest("17", []byte("[]"), name("OrderPlaced")),
			knownid.Digest("17", []byte("{}"), name("OrderPaid")),
			knownid.Digest("17", []byte("}"), name("OrderPlaced{")),
			knownid.Digest("1", []byte("{}"), name("7OrderPlaced")),
		}, placed)
	})
}
