package record

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// fromBroker returns a broker's message with the ID "a" and a final key, after the given changes.
func fromBroker(changes ...func(*Record)) *Record {
	r := &Record{
		Queue:   rowformat.RetryQueue("billing"),
		State:   Pending,
		Key:     inbox.Key{Consumer: "billing", MessageID: "a"},
		Message: message.NewMessage("a", []byte("order")),
		Origin:  rowformat.Origin{Broker: true, KeyConfirmed: true},
	}
	for _, change := range changes {
		change(r)
	}
	return r
}

func otherPayload(r *Record) { r.Message.Payload = []byte("refund") }
func estimated(r *Record)    { r.Origin.KeyConfirmed = false }
func accepted(r *Record)     { r.Origin = rowformat.Origin{} }
func edited(r *Record)       { r.Origin.Edited = true }
func passedOn(r *Record)     { r.Origin.PassedOn = true }
func failed(r *Record)       { r.SetFailure("declined", 1) }
func leased(r *Record)       { r.State = Leased }
func dead(r *Record)         { r.State = Dead }

func keyed(tenant, key string) func(*Record) {
	return func(r *Record) {
		r.Key.Tenant = tenant
		r.Key.IdempotencyKey = key
	}
}

func TestB11_CompareNeverReplacesADifferentMessage(t *testing.T) {
	protecting := func(r *Record) { r.protectOtherPayload = true }
	replayed := func(r *Record) { r.SetFailure("declined", 0) }

	for name, test := range map[string]struct {
		known, delivered *Record
		want             ident.Verdict
		wantErr          error
	}{
		"no row":                   {delivered: fromBroker(), want: ident.ReplaceRow},
		"copy of a waiting row":    {known: fromBroker(), delivered: fromBroker(), want: ident.LeaveRow},
		"copy of a failed row":     {known: fromBroker(failed), delivered: fromBroker(), want: ident.ReplaceRow},
		"copy of a replayed row":   {known: fromBroker(replayed), delivered: fromBroker(), want: ident.ReplaceRow},
		"copy of a dead row":       {known: fromBroker(dead), delivered: fromBroker(), want: ident.ReplaceRow},
		"beside a waiting row":     {known: fromBroker(), delivered: fromBroker(otherPayload), want: ident.SeparateRow, wantErr: delivery.ErrIDTaken},
		"beside a dead row":        {known: fromBroker(dead), delivered: fromBroker(otherPayload), want: ident.SeparateRow, wantErr: delivery.ErrSecondPayload},
		"beside a protected retry": {known: fromBroker(failed), delivered: fromBroker(otherPayload, protecting), want: ident.SeparateRow, wantErr: delivery.ErrSecondPayload},
	} {
		t.Run(name, func(t *testing.T) {
			verdict, err := test.delivered.Compare(test.known)

			require.Equal(t, test.want, verdict)
			require.Equal(t, test.wantErr, err)
		})
	}
}

func TestA1_RecordIsComparedWithTheInboxRowOfItsID(t *testing.T) {
	original := fromBroker(keyed("acme", "k")).AsCopy().KeyWithDigest()

	for name, test := range map[string]struct {
		record                    *Record
		redundant, onlyByEstimate bool
		wantErr                   error
	}{
		"duplicate":                   {record: fromBroker(), redundant: true},
		"other content":               {record: fromBroker(otherPayload), wantErr: delivery.ErrConflict},
		"other tenant":                {record: fromBroker(keyed("other", "k")), wantErr: delivery.ErrConflict},
		"other content, no final key": {record: fromBroker(otherPayload, estimated)},
		"other estimated tenant":      {record: fromBroker(keyed("other", "k"), estimated), onlyByEstimate: true},
		"other tenant after an edit":  {record: fromBroker(keyed("other", "k"), estimated, edited)},
	} {
		t.Run(name, func(t *testing.T) {
			redundant, err := test.record.IsRedundantBeside(original)

			require.ErrorIs(t, err, test.wantErr)
			require.Equal(t, test.redundant, redundant)
			require.Equal(t, test.onlyByEstimate, test.record.DiffersOnlyByEstimate(original))
		})
	}
}

func TestB6_B11_CopyIsAckedOnlyIfItsRowCannotBeDropped(t *testing.T) {
	for name, test := range map[string]struct {
		known            *Record
		ackErr, countErr error
	}{
		"no row":                      {},
		"dead":                        {known: fromBroker(dead)},
		"retrying":                    {known: fromBroker(failed), countErr: delivery.ErrAlreadyStored},
		"leased after a failed run":   {known: fromBroker(leased, failed, passedOn), countErr: delivery.ErrAlreadyStored},
		"leased, never failed":        {known: fromBroker(leased, passedOn), ackErr: delivery.ErrRowLeased, countErr: delivery.ErrRowLeased},
		"leased, failed before a run": {known: fromBroker(leased, failed), ackErr: delivery.ErrRowLeased, countErr: delivery.ErrRowLeased},
		"leased with other content":   {known: fromBroker(leased, failed, passedOn, otherPayload), ackErr: delivery.ErrRowLeased},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorIs(t, fromBroker().RequireSafeToAck(test.known), test.ackErr)
			require.ErrorIs(t, fromBroker().RequireCountable(test.known), test.countErr)
		})
	}
}

func TestB6_CopyOfADueRetryCountsIfItsHandlerReceivesNoRetries(t *testing.T) {
	r := fromBroker()
	r.callerSkipsRetryQueue = true
	notDue := func(r *Record) { r.dueAt = time.Now().Add(time.Hour) }

	require.NoError(t, r.RequireCountable(fromBroker(failed)))
	require.ErrorIs(t, r.RequireCountable(fromBroker(failed, notDue)), delivery.ErrAlreadyStored)
	require.ErrorIs(t, r.RequireCountable(fromBroker(failed, leased, passedOn)), delivery.ErrAlreadyStored)
}

func TestA4_OnlyAnUnchangedRedeliveryIsSkipped(t *testing.T) {
	r := fromBroker()
	ifUnchanged := delivery.BehindOptions{AckIfStoredUnchanged: true}
	ifAhead := delivery.BehindOptions{AckIfStoredUnchanged: true, OnlyAheadOfOffset: true}
	ahead := func(r *Record) { r.Origin.AheadOfOffset = true }

	require.True(t, r.IsSkippableRedelivery(fromBroker(), ifUnchanged))
	require.True(t, r.IsSkippableRedelivery(fromBroker(ahead), ifAhead))

	require.False(t, r.IsSkippableRedelivery(fromBroker(), delivery.BehindOptions{}))
	require.False(t, r.IsSkippableRedelivery(fromBroker(), ifAhead))
	require.False(t, r.IsSkippableRedelivery(fromBroker(otherPayload), ifUnchanged))
	require.False(t, r.IsSkippableRedelivery(nil, ifUnchanged))
}

func TestB11_MovedRowReplacesNoDifferentDeadMessage(t *testing.T) {
	r := fromBroker()

	require.True(t, r.CanReplace(fromBroker(otherPayload)))
	require.True(t, r.CanReplace(fromBroker(dead)))
	require.False(t, r.CanReplace(fromBroker(dead, otherPayload)))
	require.False(t, r.CanReplace(nil))
}

func TestB11_DeliveryInheritsOnlyAMissingKeyOfTheSameMessage(t *testing.T) {
	recomputed := func(r *Record) {
		r.Origin.RecomputeKey = true
		r.Origin.KeyFromMessage = true
	}

	for name, test := range map[string]struct{ known, delivered, want *Record }{
		"no row":        {delivered: fromBroker(), want: fromBroker()},
		"final key":     {known: fromBroker(keyed("acme", "k")), delivered: fromBroker(estimated, recomputed), want: fromBroker(keyed("acme", "k"))},
		"estimated key": {known: fromBroker(keyed("acme", "k"), estimated), delivered: fromBroker(), want: fromBroker(keyed("acme", ""))},
		"own tenant":    {known: fromBroker(), delivered: fromBroker(keyed("acme", "")), want: fromBroker(keyed("acme", ""))},
		"own key":       {known: fromBroker(keyed("acme", "k")), delivered: fromBroker(keyed("", "k")), want: fromBroker(keyed("", "k"))},
		"other content": {known: fromBroker(keyed("acme", "k"), otherPayload), delivered: fromBroker(), want: fromBroker()},
	} {
		t.Run(name, func(t *testing.T) {
			test.delivered.InheritKey(test.known)

			require.Equal(t, test.want.Key, test.delivered.Key)
			require.Equal(t, test.want.Origin, test.delivered.Origin)
		})
	}
}
