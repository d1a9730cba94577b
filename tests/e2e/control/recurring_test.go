package control_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// recurringReplicas starts routers that publish to one broker. They delete published rows, so the
// outbox cannot hide a tick that is appended twice.
type recurringReplicas struct {
	accepted   []string // warnings
	newService bool
	program    testhook.Program
	t          *testing.T
	outbox     router.Outbox
	broker     fake.Publisher
	log        *testlog.Logger
}

func newRecurringReplicas(t *testing.T, s stores) *recurringReplicas {
	return &recurringReplicas{t: t, outbox: s.outbox, log: testlog.New(), program: "example.com/shop"}
}

func (r *recurringReplicas) start(service string, schedules ...router.Recurring) (stop func()) {
	replica, err := router.New(router.Config{
		Outbox: r.outbox, Publisher: &r.broker, Service: service, NewService: r.newService, Recurring: schedules, AcceptWarnings: r.accepted,
		Forwarder: outboxstore.ForwarderConfig{DeleteForwarded: true, Poll: time.Hour},
	}, r.log)
	require.NoError(r.t, err)

	// The call does not wait for startup, so that replicas race for a schedule's progress row.
	program := r.program
	return topicRun(r.t, func(ctx context.Context) error { return replica.Run(testhook.With(ctx, program)) })
}

// runFor runs one replica for d, on the fake clock.
func (r *recurringReplicas) runFor(d time.Duration, schedule router.Recurring) {
	defer r.start("", schedule)()
	time.Sleep(d)
}

func (r *recurringReplicas) ticks() (ticks []time.Time) {
	for _, msg := range r.broker.Messages() {
		tick, ok := router.Tick(msg)
		require.True(r.t, ok)
		ticks = append(ticks, tick)
	}
	slices.SortFunc(ticks, time.Time.Compare)
	return ticks
}

func (r *recurringReplicas) times(layout string) string {
	var times []string
	for _, tick := range r.ticks() {
		times = append(times, tick.Format(layout))
	}
	return strings.Join(times, " ")
}

func recurringRequireEverySecond(t *testing.T, ticks []time.Time) {
	t.Helper()
	require.NotEmpty(t, ticks)
	for i, tick := range ticks {
		require.Equal(t, ticks[0].Add(time.Duration(i)*time.Second), tick, "all ticks: %v", ticks)
	}
}

// recurringFlaky is a wrapped outbox whose first Stage call fails after it has inserted the messages.
type recurringFlaky struct {
	router.Outbox
	failed *atomic.Bool
}

func (f recurringFlaky) Stage(ctx context.Context, topic string, messages ...*message.Message) error {
	if err := f.Outbox.Stage(ctx, topic, messages...); err != nil || f.failed.Swap(true) {
		return err
	}
	return errors.New("connection reset")
}

func TestF4_ReplicasSendEachTickOnce(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		began := time.Now()
		r.outbox = recurringFlaky{s.outbox, &atomic.Bool{}}

		var stops []func()
		for _, payload := range []string{"old", "old", "new"} {
			stops = append(stops, r.start("", router.Recurring{
				Name: " beat ", Cron: "* * * * * *", Topic: "beats", CatchUp: 1, Payload: []byte(payload), Metadata: message.Metadata{"kind": "test"},
			}))
		}

		awaitPublished(t, &r.broker, 3)
		for _, stop := range stops {
			stop()
		}

		_, err := topicForwarder(t, s.outbox, &r.broker, outboxstore.ForwarderConfig{}).RunOnce(t.Context())
		require.NoError(t, err)
		recurringRequireEverySecond(t, r.ticks())
		require.True(t, r.ticks()[0].After(began), "a new schedule has no past ticks")

		msg := r.broker.Messages()[0]
		require.Contains(t, []string{"old", "new"}, string(msg.Payload))
		require.Subset(t, msg.Metadata, message.Metadata{"kind": "test", "watermill-inbox-schedule": "beat"})
		require.Equal(t, 1, r.log.Count("error", "recurring_failed"), r.log)
	})
}

// The fake clock starts at midnight.
func TestF4_MissedTicks(t *testing.T) {
	for _, c := range []struct {
		name, cron string
		catchUp    int
		outage     time.Duration
		want       string
		skips      int
	}{
		{"latest only", "@hourly", 1, 270 * time.Minute, "04:00:00", 1},
		{"latest minute", "* * * * *", 1, 270 * time.Minute, "04:30:00", 1},
		{"catch up", "@hourly", 3, 270 * time.Minute, "02:00:00 03:00:00 04:00:00", 1},
		{"fewer than the limit", "@hourly", 1000, 150 * time.Minute, "01:00:00 02:00:00", 0},
		{"restart", "*/15 * * * * *", 1, 50 * time.Second, "00:00:15 00:00:30 00:00:45", 0},
		{"removed for years", "*/30 * * * * *", 1, 5000 * 24 * time.Hour, "23:59:30 00:00:00", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				r := newRecurringReplicas(t, s)
				schedule := router.Recurring{Name: "job", Cron: c.cron, Topic: "jobs", CatchUp: c.catchUp}
				r.runFor(time.Second, schedule)
				time.Sleep(c.outage)
				r.runFor(time.Second, schedule)
				require.Equal(t, c.want, r.times(time.TimeOnly))
				require.Equal(t, c.skips, r.log.Count("info", "recurring_ticks_skipped"), r.log)
			})
		})
	}
}

func TestF4_ChangedExpressionHasNoPastTicks(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		stopOld := r.start("", router.Recurring{Name: "job", Cron: "0 1,4 * * *", Topic: "jobs", CatchUp: 1})
		time.Sleep(150 * time.Minute)
		r.start("", router.Recurring{Name: "job", Cron: "0 2-5 * * *", Topic: "jobs", CatchUp: 1})
		time.Sleep(2 * time.Hour)
		stopOld()
		time.Sleep(time.Hour)
		require.Equal(t, "01:00 03:00 04:00 05:00", r.times("15:04"))
	})
}

func TestF4_ServicesHaveSeparateProgress(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		r := newRecurringReplicas(t, s)
		count := func() (n int) {
			require.NoError(t, s.db.QueryRow("SELECT count(*) FROM outbox_messages_schedules").Scan(&n))
			return n
		}

		yearly := router.Recurring{Name: "job", Cron: "@yearly", Topic: "jobs", CatchUp: 1}
		stop := r.start("", yearly)
		testutil.EventuallyEqual(t, "the stored progress", 1, count)
		stop()

		// Both services continue from the progress without a service name, which has missed a tick.
		_, err := s.db.Exec("UPDATE outbox_messages_schedules SET done_until = " +
			map[bool]string{true: "'2001-01-01'", false: "978307200000000"}[s.work.Dialect().Name == "postgres"])
		require.NoError(t, err)

		for _, service := range []string{"billing", "shipping"} {
			yearly.Topic = service
			r.start(service, yearly)
		}

		awaitPublished(t, &r.broker, 2)
		require.Equal(t, "01-01 01-01", r.times("01-02"))
		require.Equal(t, 3, count())
	})
}

func TestF4_ConflictIsLoggedAndDoesNotBlockTheSchedule(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		imitation := message.NewMessage("d3f91012-f0f5-85b2-8a09-0ca616dc30de", []byte("other")) // has the ID of the second tick
		imitation.Metadata.Set("watermill-inbox-tick", "2000-01-01T00:02:00Z")

		r := newRecurringReplicas(t, s)
		schedule := router.Recurring{Name: "job", Cron: "* * * * *", Topic: "jobs", CatchUp: 3}
		topicPause(t, s, "jobs") // keeps the rows in the outbox
		r.runFor(time.Second, schedule)
		_, err := s.outbox.(*outboxstore.Store).AppendOwn(t.Context(), outboxstore.Envelope{Topic: "jobs", Message: imitation})
		require.NoError(t, err)
		time.Sleep(210 * time.Second)
		r.runFor(time.Second, schedule)
		topicResume(t, s, "jobs")

		r.runFor(time.Minute, schedule)
		require.Equal(t, "00:01 00:02 00:03 00:04", r.times("15:04"))
		require.Equal(t, 1, r.log.Count("info", "recurring_tick_conflict"), r.log)
	})
}

func TestF4_InvalidSchedulesAreRejected(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		for want, change := range map[string]func(*router.Recurring){
			`Recurring[1].Cron "0 0 30 2 *" never fires`:             func(r *router.Recurring) { r.Cron = "0 0 30 2 *" },
			`Recurring[1].Cron "" has 0 fields`:                      func(r *router.Recurring) { r.Cron = "" },
			`Recurring[1].Name is empty`:                             func(r *router.Recurring) { r.Name = " " },
			`Recurring[1].Name "a" is also the name of Recurring[0]`: func(r *router.Recurring) { r.Name = "a " },
			`127`:                         func(r *router.Recurring) { r.Name = strings.Repeat("x", 128) },
			`Recurring[1].Topic is empty`: func(r *router.Recurring) { r.Topic = "" },
			`Recurring[1] has an invalid Topic, Payload or Metadata`: func(r *router.Recurring) { r.Topic = "a\x00" },
			`raise outboxstore.MaxPayload`:                           func(r *router.Recurring) { r.Payload = make([]byte, 1<<20+1) },
			`correct the delay, or remove the key`:                   func(r *router.Recurring) { r.Metadata = message.Metadata{"_watermill_delayed_until": "tomorrow"} },
			`Message.Metadata at key "k"`:                            func(r *router.Recurring) { r.Metadata = message.Metadata{"k": "\xff"} },
		} {
			schedules := []router.Recurring{{Name: "a", Cron: "@daily", Topic: "a", CatchUp: 1}, {Name: "b", Cron: "@daily", Topic: "b", CatchUp: 1}}
			change(&schedules[1])
			_, err := router.New(router.Config{Outbox: s.outbox, Recurring: schedules}, nil)
			require.ErrorContains(t, err, want)
		}

		_, err := router.New(router.Config{Inbox: s.inbox, Recurring: []router.Recurring{{Name: "a", Cron: "@daily", Topic: "a", CatchUp: 1}}}, nil)
		require.ErrorContains(t, err, "Recurring is set, but Outbox is nil")

		_, isTick := router.Tick(message.NewMessage("1", nil))
		require.False(t, isTick)
	})
}
