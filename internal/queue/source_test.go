package queue

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// The application's logger receives this error, and may print it in any format.
func TestLostLeasesErrorShowsNoLeaseToken(t *testing.T) {
	err := &LostLeasesError{Op: "complete", Asked: 1, Leases: []Lease{{Seq: 7, Receipt: "secret"}}}

	require.NotContains(t, fmt.Sprintf("%v %+v %#v", err, err, err), "secret")
}
