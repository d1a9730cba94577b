//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const reuseConsumer = "billing"

type reuseConfig struct {
	Mode         string // transactional, shared or leased
	DeadHook     bool
	AcceptsReuse bool // AcceptWarnings lists message_id_reused
}

func drawReuseConfig(t *rapid.T) reuseConfig {
	return reuseConfig{Mode: pick(t, "transactional", "shared", "leased"), DeadHook: oneIn(t, 3)}
}

// reuseTest is a test or one of its random sequences.
type reuseTest interface {
	require.TestingT
	Context() context.Context
	Cleanup(func())
	Logf(string, ...any)
}

// reuseSystem is a consumer whose messages share IDs. Its backoff is long, so only an operation makes a message run.
type reuseSystem struct {
	*system
	t      reuseTest
	cfg    reuseConfig
	source *broker
	traces int

	mu      sync.Mutex
	result  runResult // of the next handler runs
	effects []sentMessage
	hooks   []sentMessage
}

func startReuseSystem(t reuseTest, db *database, cfg reuseConfig) *reuseSystem {
	t.Logf("config: %s", describe(cfg))
	require.NoError(t, db.clear())

	s := &reuseSystem{system: newSystem(&config{}, db), t: t, cfg: cfg}
	t.Cleanup(func() { require.NoError(t, s.stop()) })
	s.restart()

	return s
}

func (s *reuseSystem) restart() {
	require.NoError(s.t, s.stop())
	s.source = newBroker()

	cfg := router.Config{
		Inbox: s.inbox, Accepted: inboxstore.SubscriberConfig{Poll: poll},
		AcceptWarnings: []string{"database_can_lose_messages"},
		Retry:          router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}, MaxAttempts: -1},
	}
	if s.cfg.AcceptsReuse {
		cfg.AcceptWarnings = append(cfg.AcceptWarnings, "message_id_reused")
	}
	if s.cfg.DeadHook {
		cfg.OnDead = s.onDead
	}

	r, err := router.New(cfg, testlog.New())
	require.NoError(s.t, err)

	own := map[string]router.SubscriberConfig{"shared": {Batch: 4}, "leased": {Mode: router.Leased}}[s.cfg.Mode]
	own.Ordered = router.Off
	own.IdempotencyKey = func(msg *message.Message) (tenant, key string) { return msg.Metadata["tenant"], msg.Metadata["key"] }
	r.AddConsumerHandler(reuseConsumer, "orders", router.Configure(s.source, own), s.handle)
	require.NoError(s.t, s.launch(r))
}

func (s *reuseSystem) setResult(result runResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.result = result
}

func (s *reuseSystem) record(list *[]sentMessage, msg *message.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, parseSent(msg))
}

// committed returns the messages for which the handler and the hook have committed.
func (s *reuseSystem) committed() (effects, hooks []sentMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.effects), slices.Clone(s.hooks)
}

func (s *reuseSystem) handle(msg *message.Message) error {
	s.mu.Lock()
	err := s.result.err()
	s.mu.Unlock()
	if err != nil {
		return err
	}

	commit := func() { s.record(&s.effects, msg) }
	if s.cfg.Mode == "leased" {
		commit()
		return nil
	}

	return uow.AfterCommit(msg.Context(), commit)
}

func (s *reuseSystem) onDead(ctx context.Context, dead inbox.Dead) error {
	msg := &message.Message{Payload: dead.Payload, Metadata: dead.Metadata}
	return uow.AfterCommit(ctx, func() { s.record(&s.hooks, msg) })
}

func (s *reuseSystem) deliver(sent sentMessage) {
	s.traces++
	require.NoError(s.t, s.source.deliver(sent.message(s.traces), false))
}

// accept passes sent to Accept, followed by a new message for an idle consumer. It requires that a conflict comes with
// both results, and does not prevent the other message from being stored.
func (s *reuseSystem) accept(sent sentMessage) inboxstore.Result {
	const idleConsumer = "archive"
	ctx := s.t.Context()

	s.traces++
	envelope := outboxstore.Envelope{Topic: "orders", Message: sent.message(s.traces), Tenant: sent.tenant, IdempotencyKey: sent.key}
	neighbor := outboxstore.Envelope{Message: message.NewMessage(fmt.Sprint("neighbor-", s.traces), nil)}

	results, err := s.inbox.AcceptOwn(ctx,
		inboxstore.Envelope{Consumer: reuseConsumer, Envelope: envelope},
		inboxstore.Envelope{Consumer: idleConsumer, Envelope: neighbor})
	require.Len(s.t, results, 2, "the error is %v", err)
	require.False(s.t, results[1].Conflict)

	if !results[0].Conflict {
		require.NoError(s.t, err)
		return results[0]
	}

	require.ErrorIs(s.t, err, outboxstore.ErrConflict)
	found, err := s.inbox.Find(ctx, inbox.Lookup{Consumer: idleConsumer, MessageID: neighbor.Message.UUID})
	require.NoError(s.t, err)
	require.Len(s.t, found, 1, "the conflict has lost the other message of its call")

	return results[0]
}

// listedMessage is a waiting or dead message as an operator sees it.
type listedMessage struct {
	knownMessage
	seq int64
}

// listFailed returns the waiting and dead messages. It fails t if a message is due or running.
func (s *reuseSystem) listFailed(t require.TestingT) (listed []*listedMessage) {
	ctx := s.t.Context()
	add := func(seq int64, state inbox.State, msg *message.Message, lastError string) {
		k := knownMessage{sentMessage: parseSent(msg), state: state, cause: failureCause(lastError), reused: rowformat.IsReused(msg.UUID)}
		listed = append(listed, &listedMessage{knownMessage: k, seq: seq})
	}

	s.requireIdle(t)

	waiting, err := s.inbox.ListWaiting(ctx, inboxstore.DeadFilter{Consumer: reuseConsumer})
	require.NoError(t, err)

	for _, w := range waiting {
		row, err := s.inbox.ReadWaiting(ctx, w.Seq)
		require.NoError(t, err)
		add(row.Seq, inbox.StateWaiting, row.Envelope.Message, row.LastError)
	}

	dead, err := s.inbox.ListDead(ctx, inboxstore.DeadFilter{Consumer: reuseConsumer})
	require.NoError(t, err)

	for _, d := range dead {
		row, err := s.inbox.ReadDead(ctx, d.Seq)
		require.NoError(t, err)
		add(row.Seq, inbox.StateDead, row.Envelope.Message, row.LastError)
	}

	return listed
}

// requireIdle fails t if a message is due or running. It reads the table, because the lists omit a redundant retry.
func (s *reuseSystem) requireIdle(t require.TestingT) {
	var busy []string
	query := s.db.Rebind("SELECT message_id FROM inbox_stored WHERE consumer IN (?, ?) AND (state = 'leased' OR state = 'accepted' AND due_at < ?)")
	require.NoError(t, s.db.Select(&busy, query, reuseConsumer, rowformat.RetryQueue(reuseConsumer), s.db.sqlTime(time.Minute)))
	require.Empty(t, busy, "these messages are due or running")
}

// failureCause classifies the error of a failed message.
func failureCause(lastError string) string {
	switch {
	case strings.Contains(lastError, errInjected.Error()):
		return causeHandler
	case strings.Contains(lastError, "message_id_reused"), strings.Contains(lastError, "its dead hook has committed"):
		return causeConflict
	}

	return lastError
}
