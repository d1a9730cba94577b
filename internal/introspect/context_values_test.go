package introspect

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestDispensablePackagesMatchByWholePath(t *testing.T) {
	for owner, want := range map[string]bool{
		"os/signal":                                  true,
		"runtime/pprof":                              true,
		"go.opentelemetry.io/otel/trace":             true,
		"gopkg.in/DataDog/dd-trace-go.v1/internal":   true,
		"github.com/DataDog/dd-trace-go/v2/internal": true,

		"acme/pos/signals":      false,
		"acme/runtime/tracectx": false,
		"acme/runtime/trace":    false,
		"go.elastic.co/apmish":  false,
	} {
		assert.Equal(t, want, isDispensable(owner), owner)
	}
}
