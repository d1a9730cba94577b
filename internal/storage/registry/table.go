package registry

import (
	"context"
	"database/sql"
	"encoding/json"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Table stores the registrations of all routers. Each method uses a separate transaction.
type Table struct{ db *sqlrun.Runner }

// NewTable returns the table in the database of work. It does not query the database.
func NewTable(work *uow.UnitOfWork) *Table {
	return &Table{db: sqlrun.New(work, "registry.sql")}
}

// Snapshot reads what [Snapshot.Check] needs, except HasWaiting. It works on a read-only database.
func (t *Table) Snapshot(ctx context.Context) (Snapshot, error) {
	ctx = uow.Detach(ctx)

	registrations, err := sqlrun.QuerySmallTable(ctx, t.db, "list_registrations", nil, scanRegistration)
	if err != nil {
		return Snapshot{}, err
	}

	snapshot := Snapshot{
		Registrations: registrations,
		HasInboxRows:  map[string]bool{},
		HasHeartbeat:  map[string]bool{},
		HasSwitched:   map[string]bool{},
	}

	known, err := sqlrun.Query(ctx, t.db, "list_known_consumers", []any{rowformat.RenameMarker}, scanKnownConsumer)
	if err != nil {
		return Snapshot{}, err
	}
	for _, consumer := range known {
		snapshot.HasInboxRows[consumer.name] = consumer.hasMessage
		snapshot.HasSwitched[consumer.name] = consumer.hasMarker
	}

	heartbeats, err := activity.NewHeartbeatTable(t.db.Work()).Read(ctx)
	if err != nil {
		return Snapshot{}, err
	}
	for _, heartbeat := range heartbeats {
		for _, consumer := range heartbeat.Consumers {
			snapshot.HasHeartbeat[consumer] = true
		}
	}

	return snapshot, nil
}

// A knownConsumer is a consumer that has an inbox row.
type knownConsumer struct {
	name                  string
	hasMessage, hasMarker bool
}

func scanKnownConsumer(scan sqlrun.Scan) (c knownConsumer, err error) {
	err = scan(&c.name, &c.hasMessage, &c.hasMarker)
	return c, err
}

// A Startup is one start of a router.
type Startup struct {
	Router Router
	Own    []Registration
	// Beside lists the consumers of the process's other routers. Those can have the same program and name, and the
	// startup does not replace them.
	Beside []string
}

// Start records a startup if allow returns true. Otherwise it changes nothing.
//
// allow receives the current registrations, and can be called more than once. Routers take turns, so of two that start
// at the same moment, the second sees the registrations of the first.
func (t *Table) Start(ctx context.Context, startup Startup, allow func([]Registration) bool) error {
	return t.whileLocked(ctx, func(ctx context.Context) error {
		stored, err := sqlrun.All(ctx, t.db, "list_registrations", nil, scanRegistration)
		if err != nil {
			return err
		}
		if !allow(stored) {
			return nil
		}

		if _, err := t.db.Exec(ctx, "clear_at_start", startup.Router.Program, startup.Router.Name); err != nil {
			return err
		}
		if _, err := t.db.Exec(ctx, "write_registrations", registrationList(startup.toWrite(stored, time.Now()))); err != nil {
			return err
		}

		return t.deleteSuperseded(ctx, startup.Own, stored)
	})
}

// toWrite returns the registrations that the startup writes over stored.
func (s Startup) toWrite(stored []Registration, now time.Time) []Registration {
	written := withRecentQueues(s.Own, stored, now)

	for _, r := range stored {
		staysAtStart := r.AtStart && r.Router == s.Router && slices.Contains(s.Beside, r.Consumer)
		if staysAtStart && !slices.ContainsFunc(written, r.hasSameKey) {
			written = append(written, r)
		}
	}

	return written
}

// withRecentQueues returns a copy of own, whose details also have the queues that are stored for the same key. It
// merges a repeated key, which PostgreSQL would reject. Inbox subscribers can share a consumer and a topic.
func withRecentQueues(own, stored []Registration, now time.Time) (merged []Registration) {
	for _, r := range own {
		if slices.ContainsFunc(merged, r.hasSameKey) {
			continue
		}

		var earlier []QueueUse
		if i := slices.IndexFunc(stored, r.hasSameKey); i >= 0 {
			earlier = stored[i].queues()
		}

		details := *r.Details
		details.Queues = recentUses(details.Queues, earlier, now, r.Retention)
		r.Details = &details
		merged = append(merged, r)
	}

	return merged
}

// Renew writes the registrations of running handlers, and then deletes every registration that has not been renewed
// within its retention. An existing row keeps its router, AtStart and details other than the queues, because a later
// startup may have set them.
func (t *Table) Renew(ctx context.Context, own []Registration) error {
	return t.whileLocked(ctx, func(ctx context.Context) error {
		stored, err := sqlrun.All(ctx, t.db, "list_registrations", nil, scanRegistration)
		if err != nil {
			return err
		}

		renewed := withRecentQueues(own, stored, time.Now())
		for i, r := range renewed {
			if j := slices.IndexFunc(stored, r.hasSameKey); j >= 0 && stored[j].Details != nil {
				details := *stored[j].Details
				details.Queues = r.Details.Queues
				renewed[i].Details = &details
			}
		}

		if _, err := t.db.Exec(ctx, "renew_registrations", registrationList(renewed)); err != nil {
			return err
		}
		if _, err := t.db.Exec(ctx, "delete_expired_registrations"); err != nil {
			return err
		}

		return t.deleteSuperseded(ctx, own, stored)
	})
}

// deleteSuperseded deletes the indefinite registrations whose router or consumer now has a limited retention, once they
// have not been renewed for that long. They would otherwise stop the purge forever.
//
// They cannot go sooner, because an API and a worker with one program and name can have different retentions.
func (t *Table) deleteSuperseded(ctx context.Context, own, stored []Registration) error {
	for _, old := range stored {
		supersedes := func(r Registration) bool {
			isSameRouter := r.Router == old.Router && r.Router.IsKnownProgram()
			return r.Retention >= 0 && (isSameRouter || r.Consumer == old.Consumer)
		}

		i := slices.IndexFunc(own, supersedes)
		if old.Retention >= 0 || i < 0 {
			continue
		}

		age := own[i].Retention.Microseconds()
		if _, err := t.db.Exec(ctx, "delete_unrenewed", old.Consumer, old.Topic, old.Router.Program, age); err != nil {
			return err
		}
	}

	return nil
}

// Forget deletes the registrations of a consumer.
func (t *Table) Forget(ctx context.Context, consumer string) error {
	return t.whileLocked(ctx, func(ctx context.Context) error {
		_, err := t.db.Exec(ctx, "delete_registrations", consumer)
		return err
	})
}

// Longest returns the unexpired registration with the longest retention, or the zero value if there is none.
func (t *Table) Longest(ctx context.Context) (Registration, error) {
	found, err := sqlrun.QuerySmallTable(uow.Detach(ctx), t.db, "find_longest_retention", nil, scanRegistration)
	if err != nil {
		return Registration{}, err
	}
	if len(found) == 0 {
		return Registration{}, nil
	}

	return found[0], nil
}

// Outlasts reports whether r needs its inbox rows for longer than retention, which is negative for indefinitely.
func (r Registration) Outlasts(retention time.Duration) bool {
	if retention < 0 {
		return false
	}
	return r.Retention < 0 || r.Retention > retention
}

// whileLocked calls fn in a new transaction, while no other router writes to the table. Replicas would otherwise lock
// the same rows in different orders. At Read Committed, fn sees what the previous holder of the lock has written.
func (t *Table) whileLocked(ctx context.Context, fn func(context.Context) error) error {
	return t.db.InNewTx(uow.Detach(ctx), func(ctx context.Context) error {
		if _, err := t.db.Exec(ctx, "lock_registry"); err != nil {
			return err
		}

		if err := fn(ctx); err != nil {
			return err
		}

		// The lock is a row without a consumer. Its key stays locked until the commit.
		const noConsumer = ""
		_, err := t.db.Exec(ctx, "delete_registrations", noConsumer)
		return err
	}, uow.At(sql.LevelReadCommitted))
}

func scanRegistration(scan sqlrun.Scan) (r Registration, err error) {
	var micros int64
	var details sql.NullString
	if err := scan(&r.Consumer, &r.Topic, &r.Router.Program, &r.Router.Name, &r.AtStart, &micros, &details); err != nil {
		return Registration{}, err
	}
	r.Retention = time.Duration(micros) * time.Microsecond

	if details.Valid {
		err = json.Unmarshal([]byte(details.String), &r.Details)
	}
	return r, err
}

// registrationList returns the argument of the statements write_registrations and renew_registrations.
func registrationList(registrations []Registration) string {
	type entry struct {
		Consumer   string `json:"consumer"`
		Topic      string `json:"topic"`
		Program    string `json:"program"`
		RouterName string `json:"router_name"`
		AtStart    bool   `json:"at_start"`
		Retention  int64  `json:"retention"`
		Details    string `json:"details,omitempty"`
	}

	entries := make([]entry, len(registrations))
	for i, r := range registrations {
		entries[i] = entry{
			Consumer:   r.Consumer,
			Topic:      r.Topic,
			Program:    r.Router.Program,
			RouterName: r.Router.Name,
			AtStart:    r.AtStart,
			Retention:  r.Retention.Microseconds(),
		}

		if r.Retention < 0 { // -1 nanosecond would be rounded to 0
			entries[i].Retention = -1
		}
		if r.Details != nil {
			entries[i].Details = sqlrun.JSON(r.Details)
		}
	}

	return sqlrun.JSON(entries)
}
