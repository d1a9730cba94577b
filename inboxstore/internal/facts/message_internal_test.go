package facts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func messageOf(t *testing.T, rows ...Row) *Message {
	t.Helper()
	return interpreted(t, rows...).OfConsumer(billing, "a", nil)
}

func TestF3_CurrentRowIsTheOneThatCanStillRun(t *testing.T) {
	current := seq(1)

	for name, rows := range map[string]Rows{
		"accepted before retry":  {mainRow(record.Pending, current), retryRow(record.Pending)},
		"delivered before retry": {retryRow(record.Pending), mainRow(record.Leased, current)},
		"retry after dead":       {mainRow(record.Dead), retryRow(record.Pending, current)},
		"retry before dead":      {retryRow(record.Pending, current), mainRow(record.Dead)},
		"not an original":        {originalOfEdit(), mainRow(record.Dead, current)},
		"not another consumer's": {mainRow(record.Pending, inQueue("shipping")), mainRow(record.Dead, current)},
		"not a displaced row": {
			inboxRow(dedup.Processed, digest(1)), retryRow(record.Pending, digest(2)), mainRow(record.Processed, current),
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.EqualValues(t, 1, messageOf(t, rows...).CurrentRow().Seq)
		})
	}
}

func TestF3_OnlyAProcessedInboxRowMakesAMessageProcessed(t *testing.T) {
	require.True(t, messageOf(t, inboxRow(dedup.Processed)).IsProcessed())
	require.False(t, messageOf(t, inboxRow(dedup.Accepted)).IsProcessed())
	require.False(t, messageOf(t, mainRow(record.Processed)).IsProcessed())
}

func TestF3_OnlySelectedLeasesAreIgnored(t *testing.T) {
	m := messageOf(t, inboxRow(dedup.Accepted), mainRow(record.Leased))
	all := func(Row) bool { return true }

	require.Equal(t, inbox.StateAccepted, m.StateIfUnclaimed(all))
	require.Equal(t, inbox.StateRunning, m.StateIfUnclaimed(func(Row) bool { return false }))
	require.Equal(t, inbox.StateDead, messageOf(t, mainRow(record.Dead)).StateIfUnclaimed(all))
}

func TestF5_RereadNoticesEachChangeOfARow(t *testing.T) {
	accepted := inboxRow(dedup.Accepted)
	m := messageOf(t, accepted, mainRow(record.Pending))
	require.True(t, m.IsUnchangedIn(interpreted(t, accepted, mainRow(record.Pending), failureCount())))

	require.False(t, messageOf(t, mainRow(record.Pending)).IsUnchangedIn(m.AllConsumers), "new inbox row")
	for name, reread := range map[string]Rows{
		"no inbox row": {mainRow(record.Pending)},
		"no row":       {accepted},
		"number":       {accepted, mainRow(record.Pending, seq(2))},
		"queue":        {accepted, retryRow(record.Pending)},
		"state":        {accepted, mainRow(record.Leased)},
		"digest":       {accepted, mainRow(record.Pending, digest(1))},
		"tenant":       {accepted, mainRow(record.Pending, func(row *Row) { row.Tenant = "acme" })},
	} {
		require.False(t, m.IsUnchangedIn(interpreted(t, reread...)), name)
	}
}

func TestF3_RedeliveryIsSkippedUnderEachKeyThatIsKnown(t *testing.T) {
	key := func(id, idempotencyKey string) inbox.Key {
		return inbox.Key{Consumer: billing, MessageID: id, Tenant: "acme", IdempotencyKey: idempotencyKey, Digest: 1}
	}

	for name, test := range map[string]struct {
		origin rowformat.Origin
		want   []inbox.Key
	}{
		"accepted":             {want: []inbox.Key{key("a", "k")}},
		"confirmed":            {origin: rowformat.Origin{Broker: true, KeyConfirmed: true}, want: []inbox.Key{key("a", "k")}},
		"key from the message": {origin: rowformat.Origin{Broker: true, KeyFromMessage: true}, want: []inbox.Key{key("a", "k")}},
		"estimate":             {origin: rowformat.Origin{Broker: true}, want: []inbox.Key{key("a", "")}},
		"split": {
			origin: rowformat.Origin{InnerID: "inner", Parts: "id=a&id=inner&id=part&id=%00"},
			want:   []inbox.Key{key("a", ""), key("inner", "k"), {Consumer: billing, MessageID: "part", Tenant: "acme"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			row := mainRow(record.Pending, digest(1))
			row.Tenant = "acme"
			row.IdempotencyKey = "k"
			row.Origin = test.origin

			require.Equal(t, test.want, messageOf(t, row).Keys(&row))
		})
	}
}

func TestF3_MessageProcessedBeforeARenameCountsUnderTheNewName(t *testing.T) {
	for name, test := range map[string]struct {
		row     Row
		newName string
		want    inbox.State
	}{
		"service added":     {row: inboxRow(dedup.Processed), newName: "shop/billing", want: inbox.StateHandled},
		"service removed":   {row: inboxRow(dedup.Processed, inQueue("shop/billing")), newName: billing, want: inbox.StateHandled},
		"after the rename":  {row: inboxRow(dedup.Processed, writtenAt(5)), newName: "shop/billing"},
		"only accepted":     {row: inboxRow(dedup.Accepted), newName: "shop/billing"},
		"an unrelated name": {row: inboxRow(dedup.Processed), newName: "rebilling"},
	} {
		t.Run(name, func(t *testing.T) {
			m := interpreted(t, test.row).OfConsumer(test.newName, "a", Renames{test.newName: minute(5)})

			require.Equal(t, test.want, m.State())
		})
	}
}

func TestF3_CancellationUnderAFormerNameIsDatedBeforeTheFirstRename(t *testing.T) {
	renames := Renames{"shop/billing": minute(5), "store/billing": minute(6), "shipping": minute(3)}
	timeOf := func(rows ...Row) time.Time {
		return interpreted(t, rows...).OfConsumer(billing, "a", renames).InboxRowTime()
	}

	require.Equal(t, minute(5).Add(-time.Microsecond), timeOf(mainRow(record.Pending)))
	require.Equal(t, minute(9), timeOf(mainRow(record.Pending, writtenAt(7)), mainRow(record.Pending, inQueue("shop/shipping"))))
}
