package retries_test

import (
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// edit edits and replays the first dead message.
func (a *app) edit(e inbox.Edit) {
	e.By = "operator"
	changed, err := a.store.EditDead(a.t.Context(), a.dead()[0].Seq, e)
	require.NoError(a.t, err)
	require.Equal(a.t, 1, changed.Changed)
}

// purge expires all handled messages.
func (a *app) purge() {
	a.tick()
	_, err := a.store.Purge(a.t.Context(), inboxstore.Retention{Processed: time.Microsecond, Dead: time.Hour}, 100)
	require.NoError(a.t, err)
}

func describe(m *message.Message) string {
	return fmt.Sprintf("%s %#v %q", m.UUID, m.Payload, m.Metadata)
}

const binary = "\x00\x00\x01\xff"

func TestB7_PurgeKeepsTheKeysOfDeadAndWaitingMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.start()
		a.kill(b, keyed("dead"))
		a.fail(b, msg("waiting", "key", "k2"))
		b.send(keyed("a"), msg("b", "key", "k2"), msg("purged", "key", "k3"))
		a.purge()
		b.send(msg("purged", "key", "k3"))
		a.replay()

		a.retry()
		require.Equal(t, []string{"a", "b", "purged", "purged"}, a.finish())
	})
}

func TestB6_B11_ReplayKeepsEveryByte(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.sub.MessageID = func(m *message.Message) string { return "id-" + m.UUID }
		a.handler = func(m *message.Message) error { return a.commit(m, describe(m)) }
		header := msg("header", "schema", binary)
		tombstone := message.NewMessage("tombstone", nil)
		empty := withPayload("empty", "")

		a.fail(a.start(), header, tombstone, empty)
		require.Equal(t, 3, a.replay())
		require.ElementsMatch(t, []string{describe(header), describe(tombstone), describe(empty)}, a.finish())
	})
}

func TestB7_B10_EditRecomputesTheIdempotencyKey(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.disableRetries()
		b := a.start()
		a.fail(b, msg("key added"), keyed("key removed"))
		b.send(keyed("corrected"))
		a.edit(inbox.Edit{Metadata: map[string]string{"key": "k1"}})
		a.edit(inbox.Edit{Metadata: map[string]string{}})
		require.Equal(t, []string{"corrected", "key removed"}, a.finish())
	})
}

func TestB10_B11_EditKeepsBinaryMetadata(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.handler = func(m *message.Message) error { return a.commit(m, describe(m)) }
		a.fail(a.start(), msg("a", "schema", binary, "obsolete", "x"), msg("b", "schema", binary))
		metadata := maps.Clone(a.dead()[0].Envelope.Message.Metadata)
		delete(metadata, "obsolete")
		a.edit(inbox.Edit{Metadata: metadata})
		a.edit(inbox.Edit{Payload: []byte("edited")})
		require.ElementsMatch(t, []string{describe(msg("a", "schema", binary)), describe(withPayload("b", "edited", "schema", binary))}, a.finish())
	})
}

func TestA17_B11_DeadMessageLeavesNoRetry(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		b := a.start()
		a.kill(b, keyed("a"))
		b.send(keyed("b"))
		a.retry()
		require.Equal(t, []string{"b"}, a.finish())
	})
}

func TestB7_DocumentedReplayLoopEnds(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		manual, err := os.ReadFile("../../../docs/behavior/dead-letters.md")
		require.NoError(t, err)
		require.Contains(t, string(manual), "page.Age = time.Since(began)")

		a.disableRetries()
		a.handler = func(*message.Message) error { time.Sleep(time.Millisecond); return errDown }
		a.start().send(msg("a"), msg("b"), msg("c"))

		page := inboxstore.DeadFilter{Limit: 2}
		replayed := 0
		for began := time.Now(); replayed < 10; a.drain() {
			page.Age = time.Since(began)
			changed, err := a.store.ReplayAllDead(t.Context(), page)
			require.NoError(t, err)
			replayed += changed.Changed

			if changed.Asked < page.Limit {
				break
			}
		}

		require.Equal(t, 3, replayed)
	})
}
