package introspect_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

func TestRecordHasTheStoredFormat(t *testing.T) {
	const prefix = "1=int32+3&2=int64+42&3=time+2024-05-06T07%3A08%3A09.5%2B01%3A00&4="
	at := time.Date(2024, 5, 6, 7, 8, 9, 5e8, time.FixedZone("", 3600))
	for want, key := range map[string][]byte{"nil": nil, "bytes+": {}, "bytes+a+%26%FF": []byte("a &\xff")} {
		ctx := introspect.WithRecord(t.Context(), introspect.Record{Partition: 3, Offset: 42, Timestamp: at, Key: key})
		require.Equal(t, prefix+want, introspect.SaveKafkaValues(ctx))
	}
}
