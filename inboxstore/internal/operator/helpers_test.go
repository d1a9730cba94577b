package operator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// withInbox runs test on a fake clock, with an empty inbox.
func withInbox(t *testing.T, test func(*testing.T, *inboxfixture.Inbox)) {
	synctest.Test(t, func(t *testing.T) { test(t, inboxfixture.New(t)) })
}

func exec(t *testing.T, in *inboxfixture.Inbox, statement string, args ...any) {
	t.Helper()

	_, err := in.DB.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err)
}

// seqOf returns the row number of a stored message. It ignores the originals of edits.
func seqOf(in *inboxfixture.Inbox, id string) int64 {
	return slices.DeleteFunc(in.Find(id), isOriginal)[0].Seq
}

func isOriginal(f inbox.Finding) bool { return f.State == inbox.StateEdited }

func buryWithError(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message, text string) {
	t.Helper()

	dead, details := m.Dead()
	dead.Error = text
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
}

func postponeWithError(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message, text string) {
	t.Helper()

	failed := m.Postponed()
	failed.Error = text
	_, _, err := in.Protocol.Postpone(t.Context(), failed, func(int) time.Duration { return 24 * time.Hour })
	require.NoError(t, err)
}

func deadIDs(t *testing.T, in *inboxfixture.Inbox, filter inboxstore.DeadFilter) (ids []string) {
	t.Helper()

	rows, err := in.Store.ListDead(t.Context(), filter)
	require.NoError(t, err)
	for _, row := range rows {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

func waitingIDs(t *testing.T, in *inboxfixture.Inbox, filter inboxstore.DeadFilter) (ids []string) {
	t.Helper()

	rows, err := in.Store.ListWaiting(t.Context(), filter)
	require.NoError(t, err)
	for _, row := range rows {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

// storeWithLockedRow returns a store on the inbox's database, whose changes of a message's stored row time out. SQLite has
// no row locks, so triggers stand in for one.
func storeWithLockedRow(t *testing.T, in *inboxfixture.Inbox, id string) *inboxstore.Store {
	for _, change := range []string{"UPDATE", "DELETE"} {
		exec(t, in, fmt.Sprintf(`CREATE TRIGGER lock_%[1]s BEFORE %[1]s ON inbox_stored WHEN OLD.message_id = '%[2]s'
			BEGIN SELECT RAISE(ABORT, 'locked'); END`, change, id))
	}

	withTimeouts := dialect.SQLite
	withTimeouts.Classify = func(err error) dialect.Class {
		if strings.Contains(err.Error(), "failed: locked") {
			return dialect.LockTimeout
		}
		return dialect.SQLite.Classify(err)
	}
	return inboxstore.New(uow.New(uow.SQL(in.DB.DB), withTimeouts))
}
