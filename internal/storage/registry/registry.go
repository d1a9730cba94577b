// Package registry records which programs handle which consumers, and how long each needs its inbox rows.
//
// A consumer's name decides which messages are duplicates. A renamed handler therefore repeats earlier messages, and two
// programs with one name skip each other's messages. Two consumers on one queue each get only a part of its messages.
// [Snapshot.Check] finds these mistakes before a handler runs.
package registry

import (
	"crypto/sha256"
	"fmt"
	"slices"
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
	return r.Program != "" && r.Program != "command-line-arguments" && !r.isTest()
}

func (r Router) isTest() bool { return strings.HasSuffix(r.Program, ".test") }

// A Registration says that a router handles a topic under a consumer name. The table has one for each consumer, topic
// and program.
type Registration struct {
	Consumer, Topic string
	Router          Router
	AtStart         bool          // the handler was present when its router last started
	Retention       time.Duration // Retention.Processed; negative means indefinitely
	Details         *Details      // nil if only earlier releases have written the registration
}

// Details are stored as JSON, so the names of the fields must not change.
type Details struct {
	// IsExplicit is set if the application has chosen the consumer's name. DefaultConsumer is its name otherwise.
	IsExplicit      bool       `json:"explicit,omitempty"`
	DefaultConsumer string     `json:"default_consumer"`
	Queues          []QueueUse `json:"queues,omitempty"`
	Job             *Job       `json:"job,omitempty"`
}

// A Job describes the payload of a handler of package jobs.
type Job struct {
	Type   string `json:"type"`
	Fields string `json:"fields"`
}

// NewJob returns the description of a Go type with the given JSON fields, in the form in which it is stored.
func NewJob(goType string, fields []string) *Job {
	sorted := slices.Sorted(slices.Values(fields))
	return &Job{Type: storableText(goType), Fields: storableText(strings.Join(sorted, ","))}
}

// NewDetails returns the details of a handler, in the form in which they are stored.
func NewDetails(defaultConsumer string, isExplicit bool, queues []Queue, job *Job) *Details {
	details := &Details{IsExplicit: isExplicit, DefaultConsumer: storableASCII(defaultConsumer, inbox.MaxID), Job: job}
	for _, queue := range queues {
		details.Queues = append(details.Queues, QueueUse{Queue: queue.storable(), DefaultConsumer: details.DefaultConsumer})
	}
	return details
}

func (r Registration) hasSameName(other Registration) bool {
	return r.Consumer == other.Consumer && r.Topic == other.Topic
}

func (r Registration) hasSameKey(other Registration) bool {
	return r.hasSameName(other) && r.Router.Program == other.Router.Program
}

func (r Registration) isExplicit() bool { return r.Details != nil && r.Details.IsExplicit }

// confirmsName reports whether the application has set the consumer to the name that it has anyway. That is how a
// program declares that it shares the consumer.
func (r Registration) confirmsName() bool {
	return r.isExplicit() && r.Details.DefaultConsumer == storableASCII(r.Consumer, inbox.MaxID)
}

func (r Registration) queues() []QueueUse {
	if r.Details == nil {
		return nil
	}
	return r.Details.Queues
}

func (r Registration) hasUsed(queue Queue) bool {
	return slices.ContainsFunc(r.queues(), func(use QueueUse) bool { return use.Is(queue) })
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

func storableText(text string) string { return storableASCII(text, maxTextLength) }

// storableASCII is like storable, but also escapes non-ASCII characters, which the database's encoding may lack.
func storableASCII(text string, limit int) string {
	// Escaping would turn all invalid bytes into the same character, so it comes second.
	escaped := storage.EscapeASCII(storable(text, limit))
	return storable(escaped, limit)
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
