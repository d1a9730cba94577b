package registry

import (
	"context"
	"database/sql"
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

// Snapshot reads what [Snapshot.Check] needs. It works on a read-only database.
func (t *Table) Snapshot(ctx context.Context) (Snapshot, error) {
	ctx = uow.Detach(ctx)

	registrations, err := sqlrun.QuerySmallTable(ctx, t.db, "read", nil, scanRegistration)
	if err != nil {
		return Snapshot{}, err
	}

	snapshot := Snapshot{Registrations: registrations, HasInboxRows: map[string]bool{}, HasHeartbeat: map[string]bool{}}

	withRows, err := sqlrun.Query(ctx, t.db, "with_inbox_rows", []any{rowformat.RenameMarker}, sqlrun.Column[string])
	if err != nil {
		return Snapshot{}, err
	}
	for _, consumer := range withRows {
		snapshot.HasInboxRows[consumer] = true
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

// Start records a startup of router, whose handlers are own, if allow returns true. Otherwise it changes nothing.
//
// allow receives the current registrations, and can be called more than once. Routers take turns, so of two that start
// at the same moment, the second sees the registrations of the first.
func (t *Table) Start(ctx context.Context, router Router, own []Registration, allow func([]Registration) bool) error {
	return t.whileLocked(ctx, func(ctx context.Context) error {
		current, err := sqlrun.All(ctx, t.db, "read", nil, scanRegistration)
		if err != nil {
			return err
		}
		if !allow(current) {
			return nil
		}

		if _, err := t.db.Exec(ctx, "clear_at_start", router.Program, router.Name); err != nil {
			return err
		}

		_, err = t.db.Exec(ctx, "write", registrationList(own))
		return err
	})
}

// Renew writes the registrations of running handlers, and then deletes every registration that has not been renewed
// within its retention. An existing row keeps its router and AtStart, because a later startup may have set them.
func (t *Table) Renew(ctx context.Context, own []Registration) error {
	return t.whileLocked(ctx, func(ctx context.Context) error {
		if _, err := t.db.Exec(ctx, "renew", registrationList(own)); err != nil {
			return err
		}

		_, err := t.db.Exec(ctx, "delete_expired")
		return err
	})
}

// Forget deletes the registrations of a consumer.
func (t *Table) Forget(ctx context.Context, consumer string) error {
	return t.whileLocked(ctx, func(ctx context.Context) error {
		_, err := t.db.Exec(ctx, "forget", consumer)
		return err
	})
}

// Longest returns the unexpired registration with the longest retention, or the zero value if there is none.
func (t *Table) Longest(ctx context.Context) (Registration, error) {
	found, err := sqlrun.QuerySmallTable(uow.Detach(ctx), t.db, "longest", nil, scanRegistration)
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
		if _, err := t.db.Exec(ctx, "lock"); err != nil {
			return err
		}

		if err := fn(ctx); err != nil {
			return err
		}

		// The lock is a row without a consumer. Its key stays locked until the commit.
		const noConsumer = ""
		_, err := t.db.Exec(ctx, "forget", noConsumer)
		return err
	}, uow.At(sql.LevelReadCommitted))
}

func scanRegistration(scan sqlrun.Scan) (r Registration, err error) {
	var micros int64
	err = scan(&r.Consumer, &r.Topic, &r.Router.Program, &r.Router.Name, &r.AtStart, &micros)
	r.Retention = time.Duration(micros) * time.Microsecond

	return r, err
}

// registrationList returns the argument of the statements write and renew. It omits a repeated key, which PostgreSQL
// would reject. Inbox subscribers can share a consumer and a topic.
func registrationList(registrations []Registration) string {
	type key struct{ consumer, topic string }
	type entry struct {
		Consumer   string `json:"consumer"`
		Topic      string `json:"topic"`
		Program    string `json:"program"`
		RouterName string `json:"router_name"`
		AtStart    bool   `json:"at_start"`
		Retention  int64  `json:"retention"`
	}

	entries := []entry{}
	listed := map[key]bool{}
	for _, r := range registrations {
		if listed[key{r.Consumer, r.Topic}] {
			continue
		}
		listed[key{r.Consumer, r.Topic}] = true

		micros := r.Retention.Microseconds()
		if r.Retention < 0 { // -1 nanosecond would be rounded to 0
			micros = -1
		}

		entries = append(entries, entry{
			Consumer:   r.Consumer,
			Topic:      r.Topic,
			Program:    r.Router.Program,
			RouterName: r.Router.Name,
			AtStart:    r.AtStart,
			Retention:  micros,
		})
	}

	return sqlrun.JSON(entries)
}
