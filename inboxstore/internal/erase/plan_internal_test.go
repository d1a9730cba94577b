package erase

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func TestF5_PlanCoversExactlyTheTenantsPartOfAMessage(t *testing.T) {
	type summary struct {
		rows                       []int64
		digests                    []string
		cancels, strips            bool
		messages, canceled, errors int
	}
	own := []string{testConsumer}

	for name, test := range map[string]struct {
		rows     facts.Rows
		attempts map[string]int
		want     summary
	}{
		"a finished row records the erasure": {
			rows: facts.Rows{inboxRow(dedup.Processed, ownTenant), storedRow(record.Processed, ownTenant)},
			want: summary{rows: []int64{1}, digests: own, messages: 1},
		},
		"the original of an edit cannot record it": {
			rows: facts.Rows{inboxRow(dedup.Processed, ownTenant), storedRow(record.Processed, ownTenant, original)},
			want: summary{rows: []int64{1}, digests: own, strips: true, messages: 1},
		},
		"another tenant's row keeps the main queue": {
			rows: facts.Rows{inboxRow(dedup.Processed, ownTenant), storedRow(record.Dead, otherTenant)},
			want: summary{digests: own},
		},
		"unless it is displaced": {
			rows: facts.Rows{inboxRow(dedup.Processed, ownTenant), storedRow(record.Dead, otherTenant, displaced)},
			want: summary{digests: own, strips: true},
		},
		"an earlier erasure has left the digest": {
			rows: facts.Rows{storedRow(record.Canceled, ownTenant, erased)},
			want: summary{rows: []int64{1}, messages: 1},
		},
		"a finished row has no digest yet": {
			rows: facts.Rows{inboxRow(dedup.Processed, ownTenant, withoutDigest), storedRow(record.Processed, ownTenant, withoutDigest)},
			want: summary{rows: []int64{1}, messages: 1},
		},
		"only the record of its dead hook is left": {
			rows: facts.Rows{inboxRow(dedup.Processed, otherTenant), inboxRow(dedup.Processed, ownTenant, of(testHook))},
			want: summary{digests: []string{testHook}},
		},
		"the errors of two tenants do not show whose message is failing": {
			rows:     facts.Rows{failureCount},
			attempts: map[string]int{ownTenant: 1, otherTenant: 5, "": 2},
			want:     summary{errors: 4},
		},
		"its row shows that, whatever the errors are": {
			rows:     facts.Rows{storedRow(record.Dead, ownTenant)},
			attempts: map[string]int{otherTenant: 5},
			want:     summary{rows: []int64{1}, cancels: true, messages: 1, canceled: 1},
		},
		"another tenant's message is leased": {
			rows:     facts.Rows{inboxRow(dedup.Leased, otherTenant), failureCount},
			attempts: map[string]int{ownTenant: 1},
			want:     summary{errors: 1},
		},
		"another tenant's message is processed": {
			rows:     facts.Rows{inboxRow(dedup.Processed, otherTenant)},
			attempts: map[string]int{ownTenant: 1},
			want:     summary{errors: 1},
		},
		"another tenant's retry holds the tenant's lease": {
			rows: facts.Rows{inboxRow(dedup.Leased, ownTenant), storedRow(record.Pending, otherTenant, retry)},
			want: summary{digests: own},
		},
		"its dead row is deleted beside another tenant's lease": {
			rows: facts.Rows{inboxRow(dedup.Leased, otherTenant), storedRow(record.Dead, ownTenant)},
			want: summary{rows: []int64{1}, messages: 1, canceled: 1},
		},
		"a displaced row does not show the tenant of the message": {
			rows:     facts.Rows{inboxRow(dedup.Processed, ""), storedRow(record.Dead, otherTenant, displaced)},
			attempts: map[string]int{ownTenant: 1},
			want:     summary{digests: own, strips: true, errors: 1},
		},
		"the tenant has both messages with the ID": {
			rows: facts.Rows{inboxRow(dedup.Processed, ownTenant), storedRow(record.Dead, ownTenant, displaced)},
			want: summary{rows: []int64{1}, digests: own, strips: true, messages: 1, canceled: 1},
		},
		"displaced by a message without a tenant": {
			rows: facts.Rows{
				inboxRow(dedup.Processed, ""), inboxRow(dedup.Processed, ownTenant, of(testHook)),
				storedRow(record.Dead, ownTenant, displaced), storedRow(record.Pending, "", retry), failureCount,
			},
			attempts: map[string]int{ownTenant: 1, "": 2, otherTenant: 5},
			want:     summary{rows: []int64{1}, digests: []string{testHook}, strips: true, messages: 1, canceled: 1, errors: 4},
		},
		"displaced by a message that would look erased": {
			rows: facts.Rows{inboxRow(dedup.Processed, otherTenant, withoutDigest), storedRow(record.Dead, ownTenant, displaced)},
			want: summary{rows: []int64{1}, messages: 1, canceled: 1},
		},
		"displaced by a leased message": {
			rows: facts.Rows{inboxRow(dedup.Leased, otherTenant), storedRow(record.Dead, ownTenant, displaced)},
			want: summary{rows: []int64{1}, messages: 1, canceled: 1},
		},
		"displaced by a message that has a row": {
			rows: facts.Rows{
				inboxRow(dedup.Processed, otherTenant), storedRow(record.Processed, otherTenant),
				storedRow(record.Pending, ownTenant, retry, displaced), storedRow(record.Processed, ownTenant, original, erased, withoutDigest),
			},
			want: summary{rows: []int64{2}, messages: 1, canceled: 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			plan := planErasure(inbox.Erasure{Tenant: ownTenant}, messageOf("m", test.rows...), test.attempts)

			got := summary{
				cancels:  plan.cancels,
				strips:   plan.needsStrippedRow,
				messages: plan.counts.Messages,
				canceled: plan.counts.Canceled,
				errors:   plan.counts.Errors,
			}
			for _, row := range plan.rows {
				got.rows = append(got.rows, row.Seq)
			}
			for _, key := range plan.digests {
				got.digests = append(got.digests, key.Consumer)
			}
			require.Equal(t, test.want, got)
			require.True(t, plan.changesRows())
		})
	}
}

// ForgetProcessed never deletes the record of a dead hook.
func TestF5_RecordOfADeadHookGetsNoStrippedRow(t *testing.T) {
	hookRecord := facts.Rows{inboxRow(dedup.Processed, "", of(testHook))}.OfConsumer(testHook, "m", nil)

	require.False(t, planErasure(inbox.Erasure{MessageID: "m"}, hookRecord, nil).needsStrippedRow)
}

func TestF5_ProcessedMessageWithoutDataStillGetsAStrippedRow(t *testing.T) {
	plan := planErasure(inbox.Erasure{MessageID: "m"}, messageOf("m", inboxRow(dedup.Processed, "", withoutDigest)), nil)

	require.True(t, plan.changesRows())
	require.True(t, plan.messageExists)
}

func TestF5_HandlerThatErasesItsMessageCancelsOnlyADisplacedOne(t *testing.T) {
	m := messageOf("m", inboxRow(dedup.Leased, ""), storedRow(record.Dead, "", displaced))

	plan := planErasure(inbox.Erasure{MessageID: "m"}, m, nil).asIfFinished()

	require.False(t, plan.cancels)
	require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1}, plan.counts)
}

func TestF5_ErasureByIDCoversItsReusedRows(t *testing.T) {
	reusedID := identity.ReusedID(inbox.Key{MessageID: "m", Digest: 1})

	assert.True(t, coversID(inbox.Erasure{MessageID: "m"}, reusedID))
	assert.False(t, coversID(inbox.Erasure{MessageID: "other"}, reusedID))
}

func TestF5_OnlyPlainMessagesShareATransaction(t *testing.T) {
	dead := storedRow(record.Dead, ownTenant)
	accepted := inboxRow(dedup.Accepted, ownTenant)
	processed := inboxRow(dedup.Processed, ownTenant)

	for name, test := range map[string]struct {
		message *facts.Message
		isPlain bool
	}{
		"dead":                   {message: messageOf("m", dead), isPlain: true},
		"pending":                {message: messageOf("m", accepted, storedRow(record.Pending, ownTenant)), isPlain: true},
		"processed":              {message: messageOf("m", processed), isPlain: true},
		"processed and stored":   {message: messageOf("m", processed, storedRow(record.Processed, ownTenant)), isPlain: true},
		"a reused ID":            {message: messageOf(identity.ReusedID(inbox.Key{MessageID: "m"}), dead)},
		"an ID with a digest":    {message: messageOf("m#0123456789ABCDEFGHIJKLMNOP", dead)},
		"two rows":               {message: messageOf("m", dead, storedRow(record.Pending, ownTenant, retry))},
		"another tenant's row":   {message: messageOf("m", processed, storedRow(record.Processed, otherTenant))},
		"only at the broker":     {message: messageOf("m", failureCount)},
		"an original":            {message: messageOf("m", storedRow(record.Processed, ownTenant, original))},
		"displaced":              {message: messageOf("m", accepted, storedRow(record.Dead, ownTenant, displaced))},
		"claimed":                {message: messageOf("m", accepted, storedRow(record.Leased, ownTenant))},
		"leased by a redelivery": {message: messageOf("m", inboxRow(dedup.Leased, ownTenant), dead)},
		"failing after a purge":  {message: messageOf("m", storedRow(record.Processed, ownTenant), failureCount)},
		"a row without a tenant": {message: messageOf("m", storedRow(record.Dead, ""))},
		"processed after death":  {message: messageOf("m", processed, dead)},
	} {
		plan := planErasure(inbox.Erasure{Tenant: ownTenant}, test.message, map[string]int{ownTenant: 1})

		assert.Equal(t, test.isPlain, plannedMessage{Message: test.message, plan: plan}.isPlain(), name)
	}
}

func TestF5_IdempotencyKeyIsNotReservedUnderATenantThatItsRowLacks(t *testing.T) {
	row := storedRow(record.Pending, "", retry, withKey)

	key := erasedKey(inbox.Key{MessageID: "m", IdempotencyKey: "key", Digest: 1}, &row, ownTenant)

	require.Equal(t, inbox.Key{MessageID: "m", Tenant: ownTenant}, key)
}

func TestF5_MessageWithAnEstimatedKeyMayStillGetATenant(t *testing.T) {
	const hasIdempotencyKey = true

	assert.True(t, mayHaveTenant(rowformat.Origin{Broker: true, KeyFromMessage: true}, hasIdempotencyKey))
	assert.False(t, mayHaveTenant(rowformat.Origin{Broker: true, KeyConfirmed: true}, hasIdempotencyKey))
}
