package storage_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

func TestD6_TimesOfOtherPrograms(t *testing.T) {
	want := time.Date(2026, 12, 18, 5, 6, 7, 0, time.UTC)
	last := time.Date(9999, 12, 31, 23, 59, 59, 999_999_000, time.UTC)
	for _, c := range []struct {
		value any
		want  time.Time
	}{
		{want.UnixMicro(), want}, {float64(want.UnixMicro()) + 0.5, want}, {"1797570367000000", want}, {[]byte("1797570367000000"), want},
		{"2026-12-18 05:06:07", want}, {"2026-12-18T05:06:07Z", want}, {" 2026-12-18 07:06:07+02:00", want}, {want.Local(), want},
		{"2026-12-18", want.Truncate(24 * time.Hour)},
		{nil, time.Time{}}, {"soon", time.Time{}}, {"", time.Time{}}, {math.NaN(), time.Time{}}, {math.Inf(1), time.Time{}}, {true, time.Time{}},
		{int64(math.MinInt64), time.Time{}}, {int64(math.MaxInt64), last},
	} {
		var got storage.Time
		require.NoError(t, got.Scan(c.value))
		require.Equal(t, c.want, got.UTC(), "%v", c.value)
		_, err := got.UTC().MarshalJSON()
		require.NoError(t, err)
	}
}
