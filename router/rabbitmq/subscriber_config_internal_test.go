package rabbitmq

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIntegerArgumentTakesEveryIntegerType(t *testing.T) {
	for _, argument := range []any{7, int8(7), int16(7), int32(7), int64(7), uint(7), uint8(7), uint16(7), uint32(7), uint64(7)} {
		n, ok := integerArgument(argument)
		require.True(t, ok, "%T", argument)
		require.EqualValues(t, 7, n, "%T", argument)
	}

	n, _ := integerArgument(uint64(math.MaxUint64))
	require.EqualValues(t, math.MaxInt64, n, "a negative value would mean no limit")
}
