// Package registry records which programs handle which consumers, and how long each needs its inbox rows.
//
// A consumer's name decides which messages are duplicates. A renamed handler therefore repeats earlier messages, and two
// programs with one name skip each other's messages. [Snapshot.Check] finds both mistakes before a handler runs.
package registry

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// maxTextLength is the size of the columns for a topic and a program, in bytes.
const maxTextLength = 1024

// A Router identifies the replicas of one router, across its releases.
type Router struct {
	Program string // the path of the main package
	Name    string // Config.Name
}

// NewRouter returns the identity of a router, in the form in which it is stored.
func NewRouter(program, name string) Router {
	return Router{Program: storableText(program), Name: storableText(name)}
}

// IsKnownProgram reports whether the path identifies a deployed program. "go build main.go" gives every program the same
// path, and the tests of several packages often share a database with their service.
func (r Router) IsKnownProgram() bool {
	return r.Program != "" && r.Program != "command-line-arguments" && !strings.HasSuffix(r.Program, ".test")
}

// A Registration says that a router handles a topic under a consumer name. The table has one for each consumer, topic
// and program.
type Registration struct {
	Consumer, Topic string
	Router          Router
	AtStart         bool          // the handler was present when its router last started
	Retention       time.Duration // Retention.Processed; negative means indefinitely
}

// Registration returns the registration of a handler, in the form in which it is stored.
func (r Router) Registration(consumer, topic string, retention time.Duration) Registration {
	return Registration{
		Consumer:  storable(consumer, inbox.MaxID),
		Topic:     storableText(topic),
		Router:    r,
		Retention: retention,
	}
}

// storableText is like storable, but also escapes non-ASCII characters, which the database's encoding may lack.
func storableText(text string) string {
	// Escaping would turn all invalid bytes into the same character, so it comes second.
	escaped := storage.EscapeASCII(storable(text, maxTextLength))
	return storable(escaped, maxTextLength)
}

// storable returns text if a column of limit bytes can hold it. Otherwise it returns the start of text and a hash, so
// that different texts stay different.
func storable(text string, limit int) string {
	if inbox.TextFault(text, limit) == "" {
		return text
	}

	const startLength = 100
	return fmt.Sprintf("%s#%x", inbox.Clean(text, startLength), sha256.Sum256([]byte(text)))
}
