package outboxstore

import (
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func TestC7_DerivedKeysFitAndDependOnEachPart(t *testing.T) {
	long := strings.Repeat("x", MaxText)
	keys := map[string]bool{
		deriveOrderingKey(delivery.Sequence{Consumer: "a", Key: "b"}, "cd"):   true,
		deriveOrderingKey(delivery.Sequence{Consumer: "a", Key: "bc"}, "d"):   true,
		deriveOrderingKey(delivery.Sequence{Consumer: "x", Key: "b"}, "cd"):   true,
		deriveOrderingKey(delivery.Sequence{Consumer: "a", Key: "x"}, "cd"):   true,
		deriveOrderingKey(delivery.Sequence{Consumer: "a", Key: "b"}, "x"):    true,
		deriveOrderingKey(delivery.Sequence{Consumer: long, Key: long}, long): true,
	}

	require.Len(t, keys, 6)
	for key := range keys {
		require.LessOrEqual(t, len(key), MaxText)
		require.True(t, isDerivedOrderingKey(key), key)
	}
}

func TestC7_PublisherSeesOnlyTheApplicationsKeys(t *testing.T) {
	seen := func(key string) string {
		stored := Envelope{Message: message.NewMessageWithContext(t.Context(), "17", nil), OrderingKey: key}
		return FromMessage("orders", outgoingMessage(t.Context(), stored)).OrderingKey
	}

	require.Equal(t, "account-1", seen("account-1"))
	require.Empty(t, seen("(handler output 0123456789abcdef0123456789abcdef)"))
}
