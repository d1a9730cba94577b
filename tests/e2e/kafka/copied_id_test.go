//go:build extended

package kafka_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// streamsID is the MessageID of docs/kafka.md.
func streamsID(msg *message.Message) string {
	if msg.UUID == "" {
		return ""
	}
	key, _ := kafka.MessageKeyFromCtx(msg.Context())
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q%q%s", msg.UUID, key, msg.Payload)))
}

func TestB16_MessageIDSeparatesRecordsWithACopiedID(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	derived := func(key, value string) *kgo.Record {
		return &kgo.Record{Key: []byte(key), Value: []byte(value), Headers: keyed("order").Headers}
	}
	withoutID := func() *kgo.Record { return &kgo.Record{Key: []byte("c"), Value: []byte("apples")} }
	s.Produce(t, derived("a", "apples"), derived("a", "pears"), derived("b", "apples"), withoutID(), withoutID(), derived("d", "plums"))

	var failed atomic.Bool
	s.run(router.Configure(s.native(), router.SubscriberConfig{MessageID: streamsID}), func(msg *message.Message) error {
		if string(msg.Payload) == "plums" && !failed.Swap(true) {
			return errors.New("planned")
		}
		return nil
	})

	s.awaitCommitted(6)
	testutil.EventuallyEqual(t, "the processed messages after the retry", 6, func() int {
		s.retryNow()
		return len(s.awaitProcessed(5))
	}, testutil.Showing(s.log.String))
	s.Produce(t, derived("a", "pears"), derived("d", "plums"))
	s.awaitCommitted(8)

	s.awaitStored(inboxstore.Stored{})
	require.Len(t, s.awaitProcessed(6), 6, "identical records are duplicates, also of a retry")
}
