package introspect_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-kafka/pkg/kafka"
)

// The encoding is stored in the inbox, so it must not change.
func TestKafkaValuesFormat(t *testing.T) {
	const stored = "0=int32+3&1=int64+42&2=time+2026-01-02T03%3A04%3A05.000000006Z&3=bytes+a%26%FF&4=nil"
	values := []any{int32(3), int64(42), time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), []byte("a&\xff"), []byte(nil)}

	delivered := t.Context()
	restored := introspect.WithKafkaValues(t.Context(), stored)
	for key, value := range values {
		delivered = context.WithValue(delivered, kafka.Key(key), value)
		require.Equal(t, value, restored.Value(kafka.Key(key)))
	}
	require.Equal(t, stored, introspect.SaveKafkaValues(delivered))
}
