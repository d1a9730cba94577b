//go:build extended

package storetest_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/tests/internal/payloadtest"
)

func TestD8_PayloadsAreUnchangedInEveryMode(t *testing.T) {
	for _, d := range modes() {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			payloadtest.Unchanged(t, d.prepare(t)(t))
		})
	}
}
