package incidents

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var samples = slices.Concat(belowLimit, atLimit, dead)

// Verify checks that every row left by [Fill] keeps its meaning.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	verifyAll(t, d, restore, []sample{hookSkipped})
}

// Verify0022c50e is like [Verify], for a release that runs no dead hook after expired leases.
func Verify0022c50e(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	verifyAll(t, d, restore, dead)
}

func verifyAll(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB, deadWithoutHook []sample) {
	for name, verify := range map[string]func(*service){
		"each message and hook commits once": func(s *service) { s.verifyFailures(); s.verifyEffects(deadWithoutHook) },
		"expired leases add up":              (*service).verifyCounts,
		"reports, outbox and erasures":       func(s *service) { s.verifyReports(); s.verifyOutbox(); s.verifyErased() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			verify(newService(t.Context(), t, restore(t), d))
		})
	}
}

func (s *service) verifyFailures() {
	found, err := s.in.FailureGroups(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	for _, sample := range samples {
		assert.True(s.t, slices.ContainsFunc(found.Groups, func(g inbox.FailureGroup) bool {
			return g.Consumer == sample.name && strings.Contains(g.Error, "the lease expired")
		}), "%s: %+v", sample.name, found)
	}
}

// verifyEffects replays the dead messages twice. They fail after the first replay, and succeed after the second.
func (s *service) verifyEffects(deadWithoutHook []sample) {
	s.requireDead(dead)
	s.purge()
	s.run(samples, s.drain)
	require.ElementsMatch(s.t, contents(belowLimit...), s.effects)
	s.requireDead(slices.Concat(dead, atLimit))
	require.Empty(s.t, s.hooks, "expired leases run no hook")

	for _, s.failure = range []error{middleware.Permanent(errors.New("the card was declined")), nil} {
		changed, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{IncludeCompensated: true})
		require.NoError(s.t, err)
		require.Equal(s.t, len(dead)+len(atLimit), changed.Changed)
		s.run(samples, s.drain)
	}
	assert.ElementsMatch(s.t, contents(samples...), s.effects)
	assert.ElementsMatch(s.t, append(contents(atLimit...), contents(deadWithoutHook...)...), s.hooks)
}

func (s *service) verifyCounts() {
	want := slices.Concat(dead, atLimit)
	for _, sample := range []sample{lastChance, lastRetry} {
		s.crash(sample)
		sample.leases++
		want = append(want, sample)
	}
	s.run(samples, s.drain)
	s.requireDead(want)
}

func (s *service) verifyReports() {
	heartbeats, err := activity.NewHeartbeatTable(s.work).Read(s.ctx)
	require.NoError(s.t, err)
	require.Len(s.t, heartbeats, 2)
	assert.Equal(s.t, activity.Report{Forwards: true, Standalone: true, Timeouts: []string{}}, heartbeats[0].Report)
	assert.Equal(s.t, activity.Report{Timeouts: []string{compensated.name}}, heartbeats[1].Report)
}

func (s *service) verifyOutbox() {
	found, err := s.out.FailureGroups(s.ctx, outboxstore.Filter{})
	require.NoError(s.t, err)
	require.Len(s.t, found.Groups, 1)
	assert.Equal(s.t, 1, found.Groups[0].Uncounted)
	assert.Contains(s.t, found.Groups[0].Error, brokerError)

	var broker fake.Publisher
	s.forward(&broker, func() { s.awaitRows(0, `outbox_messages WHERE finished_at IS NULL`) })
	require.Len(s.t, broker.Messages(), 1)
	msg := broker.Messages()[0]
	assert.Equal(s.t, contents(sample{name: unpublished})[0], describe(msg.UUID, msg.Payload, msg.Metadata))
	found, err = s.out.FailureGroups(s.ctx, outboxstore.Filter{})
	require.NoError(s.t, err)
	assert.Empty(s.t, found.Groups)
}

// verifyErased rebuilds the projection, which must skip the erased messages.
func (s *service) verifyErased() {
	s.purge()
	forgotten, err := s.in.ForgetProcessed(s.ctx, projection, nil)
	require.NoError(s.t, err)
	assert.EqualValues(s.t, 1, forgotten)
	s.deliver(inbox.Fresh, notErased)
	for _, key := range []inbox.Key{erasedByID, erasedByTenant} {
		s.deliver(inbox.Duplicate, key)
		found, err := s.in.Find(s.ctx, inbox.Lookup{MessageID: key.MessageID})
		require.NoError(s.t, err)
		require.Len(s.t, found, 1)
		assert.Equal(s.t, inbox.StateHandled, found[0].State)
		assert.True(s.t, found[0].Erased, key.MessageID)
	}
}

// purge expires the content of processed messages. Marks, and the counts of unfinished messages, must survive it.
func (s *service) purge() {
	_, err := s.in.Purge(s.ctx, inboxstore.Retention{Processed: time.Hour, Stored: time.Millisecond}, 1000)
	require.NoError(s.t, err)
}

// requireDead requires that exactly these samples are dead, because of their expired leases.
func (s *service) requireDead(want []sample) {
	rows, err := s.in.ListDead(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	require.Len(s.t, rows, len(want))
	lastErrors := map[string]string{}
	for _, row := range rows {
		lastErrors[row.Envelope.Message.UUID] = row.LastError
	}
	for _, sample := range want {
		require.Contains(s.t, lastErrors[sample.name], fmt.Sprint("expired leases: ", sample.leases), sample.name)
	}
}
