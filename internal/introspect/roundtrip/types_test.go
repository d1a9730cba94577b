package roundtrip_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/roundtrip"
)

type emptyProto struct{ _ int32 }

func (*emptyProto) ProtoMessage() {}

type appendedID struct{ text string }

func (id appendedID) AppendText(b []byte) ([]byte, error) { return append(b, id.text...), nil }

func TestHidesAllFields(t *testing.T) {
	require.True(t, roundtrip.HidesAllFields[money]())
	require.True(t, roundtrip.HidesAllFields[**money]())

	for name, hides := range map[string]bool{
		"one exported field": roundtrip.HidesAllFields[cached](),
		"embedded struct":    roundtrip.HidesAllFields[struct{ cached }](),
		"no fields":          roundtrip.HidesAllFields[struct{}](),
		"only a marker":      roundtrip.HidesAllFields[struct{ _ struct{} }](),
		"MarshalJSON":        roundtrip.HidesAllFields[time.Time](),
		"MarshalJSONTo":      roundtrip.HidesAllFields[streamedID](),
		"AppendText":         roundtrip.HidesAllFields[appendedID](),
		"empty protobuf":     roundtrip.HidesAllFields[emptyProto](),
		"map":                roundtrip.HidesAllFields[map[string]int](),
		"interface":          roundtrip.HidesAllFields[any](),
	} {
		require.False(t, hides, name)
	}
}

func TestFieldNames(t *testing.T) {
	type payout struct {
		cached
		Cents int `json:"amount,omitempty"`
	}

	require.Equal(t, []string{"id", "tags", "amount"}, roundtrip.FieldNames[*payout]())
	require.Empty(t, roundtrip.FieldNames[string]())
}
