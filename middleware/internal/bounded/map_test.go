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
		{"deleting from an empty map", func() { m.Delete("a") }, map[string]int{}},
		{"filling", func() { m.Set("a", 1); m.Set("b", 2) }, map[string]int{"a": 1, "b": 2}},
		{"replacing evicts nothing", func() { m.Set("a", 3) }, map[string]int{"a": 3, "b": 2}},
		{"the least recently set entry is evicted", func() { m.Set("c", 4) }, map[string]int{"a": 3, "c": 4}},
		{"a changed value stays", func() { m.CompareAndDelete("a", 1) }, map[string]int{"a": 3, "c": 4}},
		{"an unchanged value is deleted", func() { m.CompareAndDelete("c", 4) }, map[string]int{"a": 3}},
		{"a deletion makes room", func() { m.Set("b", 5) }, map[string]int{"a": 3, "b": 5}},
		{"deleting by value", func() { m.DeleteFunc(func(n int) bool { return n > 3 }) }, map[string]int{"a": 3}},
		{"emptying", func() { m.Delete("a"); m.Delete("b") }, map[string]int{}},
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
