package bounded

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMap(t *testing.T) {
	m := &Map[string, int]{Limit: 2}

	for _, step := range []struct {
		name string
		do   func()
		want map[string]int
	}{
		{name: "deleting from an empty map", do: func() { m.Delete("a") }, want: map[string]int{}},
		{name: "filling", do: func() { m.Set("a", 1); m.Set("b", 2) }, want: map[string]int{"a": 1, "b": 2}},
		{name: "replacing evicts nothing", do: func() { m.Set("a", 3) }, want: map[string]int{"a": 3, "b": 2}},
		{
			name: "the least recently set entry is evicted",
			do:   func() { m.Set("c", 4) },
			want: map[string]int{"a": 3, "c": 4},
		},
		{
			name: "a changed value stays",
			do:   func() { m.CompareAndDelete("a", 1) },
			want: map[string]int{"a": 3, "c": 4},
		},
		{
			name: "an unchanged value is deleted",
			do:   func() { m.CompareAndDelete("c", 4) },
			want: map[string]int{"a": 3},
		},
		{name: "a deletion makes room", do: func() { m.Set("b", 5) }, want: map[string]int{"a": 3, "b": 5}},
		{
			name: "deleting by value",
			do:   func() { m.DeleteFunc(func(n int) bool { return n > 3 }) },
			want: map[string]int{"a": 3},
		},
		{name: "emptying", do: func() { m.Delete("a"); m.Delete("b") }, want: map[string]int{}},
	} {
		step.do()
		got := map[string]int{}
		for _, key := range []string{"a", "b", "c"} {
			if value, found := m.Get(key); found {
				got[key] = value
			}
		}

		require.Equal(t, step.want, got, step.name)
		require.Equal(t, len(got), m.order.Len(), step.name)
	}
}

func TestZeroMapHasTheDefaultLimit(t *testing.T) {
	var m Map[int, bool]

	for i := range 2 * DefaultLimit {
		m.Set(i, true)
	}

	require.Len(t, m.entries, DefaultLimit)
}
