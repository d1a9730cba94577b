package introspect_test

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

type configuredReader struct {
	io.Reader
	label   string
	options any
	keyID   uint32
	errors  atomic.Int64
}

type guardedReader struct {
	io.Reader
	sync.Mutex
}

//go:noinline
func returning(text string) func() string { return func() string { return text } }

func TestSameWrapper(t *testing.T) {
	hook := returning("a")
	with := func(options any) io.Reader { return &configuredReader{options: options} }
	cycle := func() io.Reader {
		r := &configuredReader{}
		r.options = r
		return r
	}
	used := &configuredReader{}
	used.errors.Add(1)

	for name, c := range map[string]struct {
		a, b io.Reader
		same bool
	}{
		"counters":      {a: &configuredReader{}, b: used, same: true},
		"one function":  {a: with(hook), b: with(hook), same: true},
		"equal options": {a: with(map[string][]int{"a": {1}}), b: with(map[string][]int{"a": {1}}), same: true},
		"names of the wrapped values": {
			a:    &configuredReader{Reader: strings.NewReader(""), label: "strings.Reader"},
			b:    &configuredReader{Reader: &io.LimitedReader{}, label: "io.LimitedReader"},
			same: true,
		},

		"type":     {a: &configuredReader{}, b: &guardedReader{}},
		"string":   {a: &configuredReader{label: "a"}, b: &configuredReader{label: "b"}},
		"closures": {a: with(hook), b: with(returning("b"))},
		"element":  {a: with(map[string][]int{"a": {1}}), b: with(map[string][]int{"a": {2}})},
		"key":      {a: with(map[string]bool{"a": true}), b: with(map[string]bool{"b": true})},
		"nil":      {a: with(nil), b: with(true)},
		"integer":  {a: &configuredReader{keyID: 7}, b: &configuredReader{}},
		"mutex":    {a: &guardedReader{}, b: &guardedReader{}},
		"cycle":    {a: cycle(), b: cycle()},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.same, introspect.SameWrapper(c.a, c.b))
			require.True(t, introspect.SameWrapper(c.a, c.a))
		})
	}
}
