package introspect_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

type emptyProto struct{ _ int32 }

func (*emptyProto) ProtoMessage() {}

func TestHidesAllFieldsFromJSON(t *testing.T) {
	type hidden struct{ id string }
	type visible struct{ ID, note string }
	pointer := &hidden{id: "a"}

	for name, test := range map[string]struct {
		value any
		want  bool
	}{
		"unexported fields":  {value: hidden{}, want: true},
		"pointer to pointer": {value: &pointer, want: true},
		"one exported field": {value: visible{note: "a"}},
		"embedded struct":    {value: struct{ visible }{}},
		"no fields":          {value: struct{}{}},
		"only a marker":      {value: struct{ _ struct{} }{}},
		"marshaler":          {value: time.Time{}},
		"empty protobuf":     {value: emptyProto{}},
		"map":                {value: map[string]int{}},
		"nil":                {},
	} {
		require.Equal(t, test.want, introspect.HidesAllFieldsFromJSON(test.value), name)
	}
}
