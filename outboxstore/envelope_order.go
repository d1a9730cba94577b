package outboxstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// The forwarder publishes in parallel unless messages share an ordering key. This file derives such a key for the
// outgoing messages of a handler that receives its messages in order. That key only orders the outbox. The forwarder
// hides it from the publisher, which might use it as a partition key or message group.

// A derived key is the prefix, a hash in hexadecimal, and a closing parenthesis. The hash limits its length, and keeps
// the incoming key, which may name a customer, out of the outbox. Stored rows depend on this format.
const (
	derivedKeyPrefix = "(handler output "
	derivedHashBytes = 16
	derivedKeyLength = len(derivedKeyPrefix) + 2*derivedHashBytes + len(")")
)

// withDerivedOrderingKeys gives a derived key to each of an ordered handler's envelopes that has no ordering key. It
// returns a copy if it changes anything. The envelopes must be valid, and have their delays in their metadata.
//
// A scheduled message gets no key, because it would block the later messages until it is due.
func withDerivedOrderingKeys(ctx context.Context, envelopes []Envelope) []Envelope {
	cloned := false
	for i := range envelopes {
		e := &envelopes[i]
		if e.OrderingKey != "" {
			continue
		}

		sequence := delivery.InheritedSequence(ctx, e.Message)
		if sequence.Key == "" || e.effectiveDueAt().After(time.Now()) {
			continue
		}

		if !cloned {
			envelopes = slices.Clone(envelopes)
			cloned = true
		}

		envelopes[i].OrderingKey = deriveOrderingKey(sequence, e.Topic)
	}

	return envelopes
}

// deriveOrderingKey returns the key of a sequence's outgoing messages to topic. Each topic has a separate key, so that
// a busy or paused topic blocks no other.
func deriveOrderingKey(sequence delivery.Sequence, topic string) string {
	// None of the parts can contain a NUL byte.
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s", sequence.Consumer, sequence.Key, topic))
	return derivedKeyPrefix + hex.EncodeToString(sum[:derivedHashBytes]) + ")"
}

func isDerivedOrderingKey(key string) bool {
	return len(key) == derivedKeyLength && strings.HasPrefix(key, derivedKeyPrefix)
}
