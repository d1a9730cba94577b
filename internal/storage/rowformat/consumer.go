package rowformat

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The inbox deduplicates messages per consumer name. Setting Config.Service changes a handler's default name from
// "Handler" to "Service/Handler", and the inbox would then no longer recognize the messages that were processed
// before. The router rejects that rename, unless an earlier release has recorded it; see [RenameMarker].

// Naming contains the inputs that determine a consumer's name.
type Naming struct {
	// Explicit is a consumer name that overrides the default name and gets no service prefix. It
	// comes from the configuration or from the row of a stored message.
	Explicit string
	// Handler is the handler's name, which is the default consumer name. If Service is set, the
	// default is "Service/Handler".
	Handler, Service string
	// NewService is true if the service has always run with Service set, so it has no rows under
	// unqualified handler names.
	NewService bool
}

// ResolveConsumer returns the consumer's name: Explicit if set, otherwise "Service/Handler", or
// "Handler" without a Service. former is the name that the same handler may have had before.
// former is empty unless Service is set and one of these applies:
//
//   - Explicit is empty and NewService is false: former is "Handler".
//   - Explicit equals Handler: former is "Service/Handler".
func ResolveConsumer(s Naming) (name, former string) {
	if s.Service == "" || s.Handler == "" {
		return cmp.Or(s.Explicit, s.Handler), ""
	}

	qualified := s.Service + "/" + s.Handler
	switch {
	case s.Explicit == "" && !s.NewService:
		return qualified, s.Handler
	// The application has chosen the unqualified name. The handler may have run under its default name before, so that
	// is the former name.
	case s.Explicit == s.Handler:
		return s.Handler, qualified
	}

	return cmp.Or(s.Explicit, qualified), ""
}

// MayBelongTo reports whether name could be the current or former default consumer name of one of
// the service's handlers.
//
// Services can share the tables. At startup, the router uses MayBelongTo to tell a backlog that has lost its
// handler from a backlog of another service.
func MayBelongTo(name string, s Naming) bool {
	hasServicePrefix := s.Service != "" && strings.HasPrefix(name, s.Service+"/")

	// A name without any service prefix can date from before this service set Service, unless the service has always
	// had it.
	mayPredateService := !s.NewService && !strings.Contains(name, "/")
	return hasServicePrefix || mayPredateService
}

// ConsumerProblem returns the reason why name is not a valid consumer name, or "" if it is valid.
func ConsumerProblem(name string) string {
	if name == "" {
		return "is empty"
	}
	return inbox.TextFault(name, inbox.MaxID)
}

// ImplicitOrderingKey returns the ordering key under which the router stores the messages of an ordered subscription
// that have no key from the application. Sharing a key keeps them in order. scope names the topic or partition, as in
// "topic orders, partition 3". The result can be too long to store, so pass it to [StorableKey].
func ImplicitOrderingKey(scope string) string { return "(" + scope + ")" }

// PartitionKey returns the generated ordering key for the messages of a partition.
func PartitionKey(topic string, partition int32) string {
	return StorableKey(ImplicitOrderingKey("topic " + topic + ", partition " + strconv.Itoa(int(partition))))
}

// TopicKey returns the generated ordering key for all messages of a topic.
func TopicKey(topic string) string { return StorableKey(ImplicitOrderingKey("topic " + topic)) }

// StorableKey returns key, or its hash if the database cannot store the key.
//
// Equal keys have equal hashes, so a long or binary key still orders or deduplicates the same messages.
func StorableKey(key string) string {
	if inbox.TextFault(key, inbox.MaxID) != "" {
		sum := sha256.Sum256([]byte(key))
		key = hex.EncodeToString(sum[:])
	}
	return key
}
