package inboxtx_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

func TestListsHaveTheFormThatStatementsRead(t *testing.T) {
	require.JSONEq(t, `[3, 1]`, inboxtx.SeqList(3, 1))
	require.JSONEq(t, `[{"consumer": "billing", "id": "a"}]`, inboxtx.MessageList([]inbox.Key{{Consumer: "billing", MessageID: "a"}}))
	require.JSONEq(t, `[{"seq": 7, "lease_token": "t"}]`, inboxtx.LeaseList([]queue.Lease{{Seq: 7, Receipt: "t"}}))
}

func TestEmptyTextStandsForNull(t *testing.T) {
	require.Nil(t, inboxtx.Nullable(""))
	require.Equal(t, "k", inboxtx.Nullable("k"))
	require.Empty(t, inboxtx.Deref(nil))
	require.Equal(t, "k", inboxtx.Deref(new("k")))
}

func TestDurationsUseTheUnitsOfTheStatements(t *testing.T) {
	require.Equal(t, "1500ms", inboxtx.LockTimeout(1500*time.Millisecond))
	require.Equal(t, time.Millisecond, inboxtx.Microseconds(1000))
	require.Zero(t, inboxtx.Microseconds(-1))
}

func TestWrapNamesTheOperationAndKeepsTheCause(t *testing.T) {
	err := inboxtx.Wrap("begin", assert.AnError)

	require.ErrorIs(t, err, assert.AnError)
	require.ErrorContains(t, err, "inboxstore: begin: ")
	require.NoError(t, inboxtx.Wrap("begin", nil))
}
