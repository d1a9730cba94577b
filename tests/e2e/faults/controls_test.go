//go:build extended

package faults

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The checker reports the expected violation for each deliberately incorrect program.
func TestCheckerCatchesWhatPeopleWriteByHand(t *testing.T) {
	for _, test := range []struct{ variant, point, kind, violation string }{
		{"inbox off", "after ack", "crash", "effect doubled"},
		{"inbox off", "before ack", "error", "effect doubled"},
		{"waits and is forgotten", "after ack", "crash", "effect lost"},
		{"recorded before", "after handler", "crash", "effect lost"},
		{"recorded before", "after handler", "error", "effect lost"},
		{"recorded before", "before commit", "panic", "effect lost"},
		{"recorded after", "after commit", "crash", "effect doubled"},
		{"recorded after", "after commit", "error", "effect doubled"},
		{"published before the commit", "before commit", "crash", "answer published again"},
		{"published before the commit", "before commit", "error", "answer published again"},
	} {
		t.Run(test.variant+", "+test.point+", "+test.kind, func(t *testing.T) {
			t.Parallel()
			db := postgresDatabase(t)
			require.Contains(t, db.try(t, test.point, test.kind, test.variant), test.violation)
		})
	}
}
