package queue

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Config configures an [Engine]. The engine applies no defaults and checks no limits, because each store documents and
// validates its own settings.
type Config struct {
	Source      Source
	Destination Destination
	Telemetry   *Telemetry

	// These parts are optional.
	Supervisor Supervisor
	Grouper    Grouper
	Watcher    Watcher
	Peers      Peers
	Gate       storage.Gate // applies the limits of a throttled consumer, by deciding when and what to claim
	IsIdle     func() bool  // reports that no row is due, so that a poll can be skipped

	Owner      string              // see [NewOwner]
	Topics     storage.TopicFilter // the topics that the source can return
	Batch      int                 // the maximum number of rows in one claim
	BatchBytes int64               // the maximum size of one claim
	PerKey     int                 // the rows of one ordering key in a claim; more if the queue has few keys
	Refill     Refill

	Workers         int // the maximum number of concurrent deliveries
	OptionalWorkers int // how many of those may run only while deliveries succeed quickly

	Poll         time.Duration // the maximum interval between the claims of an idle engine
	WatcherPolls bool          // the Watcher polls for due rows, so an idle engine need not
	Lease        time.Duration // the engine renews its leases every quarter of this time
	Timeout      time.Duration // the lease of a row whose delivery takes longer is not renewed
	DrainTimeout time.Duration // how long deliveries may continue after the shutdown has begun
	MaxBackoff   time.Duration // the longest delay after a failed claim or write; see [MaxDatabaseBackoff]

	// CostlyWrites is true if each write of results costs a commit. An idle engine then waits briefly for more results.
	CostlyWrites bool

	// UndoUnusedAttempts undoes the attempt of a row's first claim, if the row is released undelivered. It also undoes
	// that of any claim that finds the row behind a stuck row of its key.
	UndoUnusedAttempts bool
}

// Refill holds the thresholds that keep the workers supplied with rows.
type Refill struct {
	MaxLeased    int // the engine leases at most this many rows, apart from late ones; see [Engine.LateRows]
	MinClaimRows int // a claim waits until it can lease this many rows
	MinWriteRows int // this many completed rows are written without waiting for more
}

// The defaults that the stores share.
const (
	DefaultBatchBytes = 16 << 20
	DefaultPerKey     = 50

	// MaxDatabaseBackoff is the maximum backoff while the database is unavailable. It is short so that work resumes
	// quickly after a failover.
	MaxDatabaseBackoff = 5 * time.Second
)

// NewOwner returns a name for an engine's leases: the host name, the process ID and a random suffix.
func NewOwner() string {
	host, _ := os.Hostname() // the owner is only informational, so the host may be empty
	return fmt.Sprintf("%s-%d-%s", inbox.Clean(host, 100), os.Getpid(), strings.ToLower(rand.Text()[:8]))
}
