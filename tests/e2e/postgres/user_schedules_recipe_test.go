//go:build extended

package postgres_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// The schema and the next two functions are quoted in docs/scheduling-recipes.md#schedules-that-users-create.
const schedulesSchema = `
CREATE TABLE schedules (
    id text PRIMARY KEY, local_time text NOT NULL, zone text NOT NULL,
    due_at timestamptz NOT NULL, message_id text NOT NULL
);
`

func saveSchedule(ctx context.Context, db *sql.DB, events message.Publisher, id, localTime, zone string, after time.Time) error {
	clock, timeErr := time.Parse("15:04", localTime)
	location, zoneErr := time.LoadLocation(zone) // import time/tzdata if your image has no time zone database
	if timeErr != nil || zoneErr != nil || zone == "" || zone == "Local" {
		return fmt.Errorf("invalid time %q or time zone %q", localTime, zone)
	}

	var due time.Time
	for year, month, day := after.In(location).Date(); !due.After(after); day++ {
		due = time.Date(year, month, day, clock.Hour(), clock.Minute(), 0, 0, location)
	}

	msg := message.NewMessageWithContext(ctx, watermill.NewULID(), []byte(id))
	outboxstore.SetDueAt(msg, due)

	if _, err := db.ExecContext(ctx, `INSERT INTO schedules VALUES ($1, $2, $3, $4, $5) ON CONFLICT (id)
		DO UPDATE SET local_time = $2, zone = $3, due_at = $4, message_id = $5`, id, localTime, zone, due, msg.UUID); err != nil {
		return err
	}

	return events.Publish("schedules_due", msg)
}

func addScheduler(r *router.Router, subscriber message.Subscriber, db *sql.DB, events message.Publisher) {
	r.AddConsumerHandler("scheduler", "schedules_due", subscriber, func(msg *message.Message) error {
		ctx := msg.Context()
		id := string(msg.Payload)
		var localTime, zone string
		var after time.Time

		err := db.QueryRowContext(ctx, `SELECT local_time, zone, greatest(due_at, now()) FROM schedules
			WHERE id = $1 AND message_id = $2 FOR UPDATE`, id, msg.UUID).Scan(&localTime, &zone, &after)
		if errors.Is(err, sql.ErrNoRows) {
			return nil // the schedule was edited or deleted
		} else if err != nil {
			return err
		}

		if err := saveSchedule(ctx, db, events, id, localTime, zone, after); err != nil {
			return err
		}

		return events.Publish("reports_due", message.NewMessageWithContext(ctx, "report-"+msg.UUID, msg.Payload))
	})
}

type scheduler struct{ *recipeService }

func newScheduler(t *testing.T) scheduler {
	return scheduler{newRecipeService(t, schedulesSchema, func(s *recipeService, r *router.Router, subscriber message.Subscriber) {
		addScheduler(r, subscriber, s.db, s.events)
	})}
}

func (s scheduler) save(id, localTime, zone string, after time.Time) error {
	return s.work.Do(s.t.Context(), func(ctx context.Context) error {
		return saveSchedule(ctx, s.db, s.events, id, localTime, zone, after)
	})
}

func (s scheduler) newest() outboxRow {
	rows := s.outbox("schedules_due")
	return rows[len(rows)-1]
}

func TestScheduleRecipeFiresOncePerLocalDay(t *testing.T) {
	t.Parallel()

	s := newScheduler(t)
	reports := 0
	for _, c := range []struct {
		localTime, zone string
		want            []string // in UTC, in 2094
	}{
		{"02:30", "Europe/Berlin", []string{"03-27 01:30", "03-28 01:30", "03-29 00:30"}},    // skipped
		{"02:30", "Europe/Berlin", []string{"10-30 00:30", "10-31 01:30", "11-01 01:30"}},    // repeated
		{"02:30", "America/New_York", []string{"03-13 07:30", "03-14 06:30", "03-15 06:30"}}, // skipped
		{"01:30", "America/New_York", []string{"11-06 05:30", "11-07 05:30", "11-08 06:30"}}, // repeated
		{"00:00", "America/Havana", []string{"03-13 05:00", "03-14 04:00", "03-15 04:00"}},   // skipped midnight
		{"23:00", "Pacific/Honolulu", []string{"06-01 09:00", "06-02 09:00"}},                // another date than in UTC
	} {
		first, err := time.Parse("2006-01-02 15:04", "2094-"+c.want[0])
		require.NoError(t, err)
		require.NoError(t, s.save("report", c.localTime, c.zone, first.Add(-time.Minute)))

		for _, want := range c.want {
			require.Equal(t, want, s.newest().Due.UTC().Format("01-02 15:04"), c.zone)
			s.deliver(s.newest())
			reports++
			require.Len(t, s.outbox("reports_due"), reports)
		}
	}
}

func TestScheduleRecipeFollowsEditsAndDeletions(t *testing.T) {
	t.Parallel()

	s := newScheduler(t)
	require.NoError(t, s.save("report", "08:00", "UTC", time.Now()))
	replaced := s.newest()
	require.NoError(t, s.save("report", "09:00", "UTC", time.Now()))

	for _, invalid := range [][2]string{{"24:00", "UTC"}, {"", "UTC"}, {"08:00", "Europe/Nowhere"}, {"08:00", "Local"}, {"08:00", ""}} {
		require.ErrorContains(t, s.save("report", invalid[0], invalid[1], time.Now()), "invalid time")
	}

	s.deliver(replaced)
	require.Empty(t, s.outbox("reports_due"))

	// A handler that overlaps the deletion must not recreate the schedule.
	tx := s.pool.MustBeginTx(t.Context(), nil)
	tx.MustExec(`DELETE FROM schedules`)
	acked := s.send(0, s.newest())
	s.awaitLockWait()
	require.NoError(t, tx.Commit())

	testutil.Receive(t, "the ack", acked)
	require.Empty(t, s.outbox("reports_due"))

	fixture.RequireRows(t, s.pool, "schedules", 0)
}

func TestScheduleRecipeFiresOnceAfterDowntimeDespiteFailures(t *testing.T) {
	t.Parallel()

	const users = 50
	s := newScheduler(t)
	now := time.Now()
	localTime := now.UTC().Add(12 * time.Hour).Format("15:04")
	for i := range users + 1 {
		require.NoError(t, s.save(fixture.ID(i), localTime, "UTC", now.AddDate(0, 0, -5)))
	}

	s.pool.MustExec(`UPDATE schedules SET zone = 'Europe/Nowhere' WHERE id = $1`, fixture.ID(0))

	// The first report fails after its schedule has advanced.
	s.pool.MustExec(`CREATE SEQUENCE reports;
		ALTER TABLE outbox_messages ADD CHECK (CASE WHEN topic = 'reports_due' THEN nextval('reports') > 1 ELSE true END)`)

	var reports atomic.Int32
	broker := fake.PublisherFunc(func(topic string, messages ...*message.Message) error {
		for _, msg := range messages {
			if topic == "reports_due" {
				reports.Add(1)
				continue
			}

			for _, replica := range s.replicas {
				select {
				case replica <- msg.Copy():
				case <-t.Context().Done():
				}
			}
		}

		return nil
	})

	fixture.StartForwarder(t, outboxstore.New(s.work), broker, outboxstore.ForwarderConfig{})
	testutil.EventuallyNoError(t, "a report for each user", func() error {
		return fixture.AtLeast(reports.Load(), users)
	}, testutil.Every(5*time.Millisecond))
	require.Len(t, s.outbox("reports_due"), users)

	next := s.outbox("schedules_due")[users+1:]
	require.Len(t, next, users)

	for _, row := range next {
		require.WithinRange(t, row.Due, now, now.Add(24*time.Hour))
	}
}
