package cancel

import (
	"errors"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRetryIfRowsChangedRepeatsOnlyAfterAChange(t *testing.T) {
	errOther := errors.New("another error")

	for name, test := range map[string]struct {
		changes int   // the number of tries that find a change
		then    error // the result of the next try
		tries   int
		want    error
	}{
		"no change":         {tries: 1},
		"two changes":       {changes: 2, tries: 3},
		"another error":     {changes: 1, then: errOther, tries: 2, want: errOther},
		"unlimited changes": {changes: math.MaxInt, tries: 10, want: ErrRowsChanged},
	} {
		t.Run(name, func(t *testing.T) {
			tries := 0

			err := RetryIfRowsChanged(func() error {
				tries++
				if tries <= test.changes {
					return ErrRowsChanged
				}
				return test.then
			})

			require.ErrorIs(t, err, test.want)
			require.Equal(t, test.tries, tries)
		})
	}
}
