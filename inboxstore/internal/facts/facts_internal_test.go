package facts

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

const billing = "billing"

// minute returns a time for the rows of a test.
func minute(n int) time.Time { return time.Unix(0, 0).Add(time.Duration(n) * time.Minute) }

func newRow(table, queue, state string, changes ...func(*Row)) Row {
	row := Row{
		Table:      table,
		Queue:      queue,
		RowState:   state,
		MessageID:  "a",
		RowTime:    minute(1),
		finishedAt: minute(2),
		Now:        minute(9),
	}
	for _, change := range changes {
		change(&row)
	}
	return row
}

func inboxRow(state string, changes ...func(*Row)) Row {
	return newRow(TableInbox, billing, state, changes...)
}

func mainRow(state string, changes ...func(*Row)) Row {
	return newRow(TableStored, billing, state, changes...)
}

func retryRow(state string, changes ...func(*Row)) Row {
	return newRow(TableStored, rowformat.RetryQueue(billing), state, changes...)
}

func failureCount() Row { return newRow(TableFailures, billing, "") }

func originalOfEdit() Row {
	row := mainRow(record.Processed, inQueue(billing+rowformat.OriginalSuffix(1)))
	row.LastError = rowformat.EditorLine("operator")
	return row
}

func failed(row *Row)                 { row.Attempts = 1 }
func hasError(row *Row)               { row.LastError = "declined" }
func erased(row *Row)                 { row.Erased = true }
func digest(n int64) func(*Row)       { return func(row *Row) { row.Digest = n } }
func seq(n int64) func(*Row)          { return func(row *Row) { row.Seq = n } }
func writtenAt(n int) func(*Row)      { return func(row *Row) { row.RowTime = minute(n) } }
func inQueue(queue string) func(*Row) { return func(row *Row) { row.Queue = queue } }

// interpreted completes rows as after a read. None of them may need a computed digest.
func interpreted(t *testing.T, rows ...Row) Rows {
	t.Helper()

	rows, err := new(Reader).interpret(t.Context(), rows)
	require.NoError(t, err)
	return rows
}

func TestB8_F3_RowsGiveTheStatesOfAMessage(t *testing.T) {
	type states = []inbox.State

	for name, test := range map[string]struct {
		rows     Rows
		findings states
		state    inbox.State // if it is not that of the first finding
	}{
		"processed":               {rows: Rows{failureCount(), mainRow(record.Processed), inboxRow(dedup.Processed)}, findings: states{inbox.StateHandled}},
		"processed after a death": {rows: Rows{mainRow(record.Dead), inboxRow(dedup.Processed)}, findings: states{inbox.StateHandled}},
		"accepted":                {rows: Rows{inboxRow(dedup.Accepted), mainRow(record.Pending)}, findings: states{inbox.StateAccepted}},
		"accepted beside a retry": {rows: Rows{inboxRow(dedup.Accepted), retryRow(record.Pending), mainRow(record.Pending)}, findings: states{inbox.StateAccepted}},
		"retrying":                {rows: Rows{failureCount(), retryRow(record.Pending, failed, hasError)}, findings: states{inbox.StateWaiting}},
		"blocked":                 {rows: Rows{retryRow(record.Pending)}, findings: states{inbox.StateWaiting}},
		"replayed":                {rows: Rows{retryRow(record.Pending, hasError)}, findings: states{inbox.StateAccepted}},
		"only counted":            {rows: Rows{failureCount()}, findings: states{inbox.StateFailing}},
		"delivered":               {rows: Rows{inboxRow(dedup.Accepted), mainRow(record.Leased)}, findings: states{inbox.StateRunning}},
		"two leases":              {rows: Rows{retryRow(record.Leased), inboxRow(dedup.Leased)}, findings: states{inbox.StateRunning}},
		"dead":                    {rows: Rows{mainRow(record.Dead)}, findings: states{inbox.StateDead}},
		"dead and leased":         {rows: Rows{mainRow(record.Dead), inboxRow(dedup.Leased)}, findings: states{inbox.StateRunning}},
		"dead and delivered":      {rows: Rows{mainRow(record.Dead), retryRow(record.Leased)}, findings: states{inbox.StateRunning}},
		"canceled":                {rows: Rows{inboxRow(dedup.Processed), mainRow(record.Canceled)}, findings: states{inbox.StateCanceled}},
		"canceled, then purged":   {rows: Rows{mainRow(record.Canceled)}, findings: states{inbox.StateCanceled}},
		"canceled, then processed": {
			rows: Rows{inboxRow(dedup.Processed, writtenAt(3)), mainRow(record.Canceled)}, findings: states{inbox.StateHandled},
		},
		"purged, then failing": {
			rows:     Rows{mainRow(record.Processed), failureCount()},
			findings: states{inbox.StateHandled, inbox.StateFailing}, state: inbox.StateFailing,
		},
		"canceled, then retrying": {
			rows:     Rows{mainRow(record.Canceled), retryRow(record.Pending)},
			findings: states{inbox.StateCanceled, inbox.StateWaiting}, state: inbox.StateWaiting,
		},
		"edited": {
			rows:     Rows{originalOfEdit(), mainRow(record.Dead)},
			findings: states{inbox.StateEdited, inbox.StateDead}, state: inbox.StateDead,
		},
		"retry displaced by a processed message": {
			rows:     Rows{retryRow(record.Pending, digest(1)), inboxRow(dedup.Processed, digest(2))},
			findings: states{inbox.StateHandled, inbox.StateWaiting},
		},
		"dead row displaced by a retry": {
			rows:     Rows{mainRow(record.Dead, digest(1)), retryRow(record.Leased, digest(2))},
			findings: states{inbox.StateRunning, inbox.StateDead},
		},
		"retry after a displaced dead row": {
			rows:     Rows{retryRow(record.Leased, digest(2)), mainRow(record.Dead, digest(1))},
			findings: states{inbox.StateRunning, inbox.StateDead},
		},
		"canceled by another consumer": {
			rows: Rows{inboxRow(dedup.Processed), mainRow(record.Canceled, inQueue("shipping"))}, findings: states{inbox.StateHandled},
		},
		"retry in leased mode": {
			rows:     Rows{inboxRow(dedup.Leased), retryRow(record.Pending, failed)},
			findings: states{inbox.StateRunning, inbox.StateWaiting},
		},
		"processed by another consumer": {
			rows:     Rows{inboxRow(dedup.Processed, inQueue("shipping"), digest(2)), mainRow(record.Dead, digest(1))},
			findings: states{inbox.StateDead},
		},
	} {
		t.Run(name, func(t *testing.T) {
			rows := interpreted(t, test.rows...)

			var found states
			for _, finding := range rows.Findings(billing) {
				found = append(found, finding.State)
			}

			require.Equal(t, test.findings, found)
			require.Equal(t, cmp.Or(test.state, test.findings[0]), rows.OfConsumer(billing, "a", nil).State())
		})
	}
}

func TestB8_FindingDescribesTheRowThatDecides(t *testing.T) {
	stripped := func(row *Row) { row.stripped = true }
	processed := inboxRow(dedup.Processed)

	for name, test := range map[string]struct {
		rows Rows
		want inbox.Finding
	}{
		"due time":           {rows: Rows{mainRow(record.Pending)}, want: inbox.Finding{At: minute(1)}},
		"time of death":      {rows: Rows{mainRow(record.Dead)}, want: inbox.Finding{At: minute(2)}},
		"time of an edit":    {rows: Rows{originalOfEdit()}, want: inbox.Finding{At: minute(1)}},
		"purged inbox row":   {rows: Rows{mainRow(record.Processed)}, want: inbox.Finding{At: minute(2), InboxRowDeleted: true}},
		"canceled":           {rows: Rows{processed, mainRow(record.Canceled, seq(7))}, want: inbox.Finding{At: minute(2), Seq: 7}},
		"canceled, stripped": {rows: Rows{mainRow(record.Canceled, seq(7), stripped)}, want: inbox.Finding{At: minute(2), InboxRowDeleted: true}},
		"erased":             {rows: Rows{processed, mainRow(record.Processed, erased)}, want: inbox.Finding{At: minute(1), Erased: true}},
		"erased, but not by another consumer": {
			rows: Rows{processed, mainRow(record.Processed, erased), inboxRow(dedup.Processed, inQueue("shipping"), digest(1))},
			want: inbox.Finding{At: minute(1), Erased: true},
		},
		"error after an erasure": {
			rows: Rows{processed, mainRow(record.Processed, erased, hasError)}, want: inbox.Finding{At: minute(1)},
		},
		"another message after an erasure": {
			rows: Rows{inboxRow(dedup.Processed, digest(1)), mainRow(record.Processed, erased)}, want: inbox.Finding{At: minute(1)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			found := interpreted(t, test.rows...).Findings(billing)[0]

			require.Equal(t, test.want, inbox.Finding{At: found.At, Seq: found.Seq, Erased: found.Erased, InboxRowDeleted: found.InboxRowDeleted})
		})
	}
}

func TestB8_HookRecordIsFoundOnlyUnderItsOwnName(t *testing.T) {
	hook := rowformat.DeadHookConsumer(billing)
	rows := interpreted(t, inboxRow(dedup.Processed, inQueue(hook)), mainRow(record.Dead))

	require.Len(t, rows.Findings(""), 1)
	require.Equal(t, inbox.StateHandled, rows.Findings(hook)[0].State)
}

func TestB8_ReusedRowsAreLimitedPerConsumer(t *testing.T) {
	ref := func(consumer, id string) Ref { return RefOf(inbox.Key{Consumer: consumer, MessageID: id}) }
	refs := []Ref{ref("y", "1"), ref("x", "3"), ref("x", "1"), ref("x", "2"), ref("x", "1")}

	require.Equal(t, []Ref{ref("x", "1"), ref("x", "2"), ref("y", "1")}, limitPerConsumer(refs, 2))
}
