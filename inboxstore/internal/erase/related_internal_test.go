package erase

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func TestF5_OnlyARowWithADerivedIDCanBeDeleted(t *testing.T) {
	const copyID = "m#0123456789ABCDEFGHIJKLMNOP"
	reusedID := identity.ReusedID(inbox.Key{MessageID: "m", Digest: 1})
	withUUID := func(r *facts.Row) { r.UUID = "m" }
	generated := withOrigin(rowformat.Origin{GeneratedID: true, DeliveredID: "m"})

	for name, test := range map[string]struct {
		erasedID string
		message  *facts.Message
		original string
	}{
		"reused, by its original ID":   {erasedID: "m", message: messageOf(reusedID), original: "m"},
		"reused, by its own ID":        {erasedID: reusedID, message: messageOf(reusedID)},
		"reused, with its UUID":        {message: messageOf(reusedID, storedRow(record.Dead, "", withUUID)), original: "m"},
		"reused and leased":            {erasedID: "m", message: messageOf(reusedID, inboxRow(dedup.Leased, ""))},
		"a copy":                       {message: messageOf(copyID, storedRow(record.Dead, "", generated)), original: "m"},
		"a copy without a digest":      {erasedID: "m", message: messageOf(copyID, storedRow(record.Dead, "", generated, withoutDigest))},
		"the producer's ID":            {message: messageOf(copyID, storedRow(record.Dead, "", withOrigin(rowformat.Origin{DeliveredID: "m"})))},
		"the delivered ID":             {message: messageOf("m", storedRow(record.Dead, "", generated))},
		"generated from another value": {message: messageOf("invalid-1", storedRow(record.Dead, "", generated))},
	} {
		assert.Equal(t, test.original, originalIDOfDeletable(inbox.Erasure{MessageID: test.erasedID}, test.message), name)
	}
}

func TestF5_DerivedRowIsRedundantOnlyIfNoResendCanRecreateIt(t *testing.T) {
	reusedID := identity.ReusedID(inbox.Key{MessageID: "m", Digest: 1})
	empty := storedRow(record.Canceled, "", erased, withoutDigest)
	erasedOriginal := messageOf("m", empty)
	unknownOriginal := messageOf("m")

	const former = "shop/" + testConsumer
	underFormerName := func(options ...rowOption) *facts.Message {
		m := messageOf("m", inboxRow(dedup.Processed, "", append(options, of(former))...))
		m.Renames = facts.Renames{testConsumer: time.Unix(1, 0)}
		return m
	}

	for name, test := range map[string]struct {
		derived, original *facts.Message
		isRedundant       bool
	}{
		"both are erased":                   {derived: messageOf(reusedID, empty), original: erasedOriginal, isRedundant: true},
		"it has data":                       {derived: messageOf(reusedID, storedRow(record.Dead, "")), original: erasedOriginal},
		"it has no stored row":              {derived: messageOf(reusedID, inboxRow(dedup.Processed, "")), original: erasedOriginal},
		"its original is unknown":           {derived: messageOf(reusedID, empty), original: unknownOriginal, isRedundant: true},
		"a copy of an unknown original":     {derived: messageOf("m#0123456789ABCDEFGHIJKLMNOP", empty), original: unknownOriginal},
		"an original under the former name": {derived: messageOf(reusedID, empty), original: underFormerName()},
		"an erased one under that name":     {derived: messageOf(reusedID, empty), original: underFormerName(withoutDigest), isRedundant: true},
		"another consumer has the ID": {
			derived: messageOf(reusedID, empty), original: messageOf("m", inboxRow(dedup.Processed, "", of("shipping"))), isRedundant: true,
		},
	} {
		assert.Equal(t, test.isRedundant, isRedundantAfterErasure(test.derived, test.original), name)
	}
}

func TestF5_IntakeRowIsMarkedOnlyWhileItBelongsToTheMessage(t *testing.T) {
	fromIntake := withOrigin(rowformat.Origin{Intake: &rowformat.Intake{Consumer: "intake", MessageID: "m"}})

	for name, test := range map[string]struct {
		row      facts.Row
		stripped []string
	}{
		"pending":     {row: storedRow(record.Pending, "", fromIntake), stripped: []string{"intake"}},
		"dead":        {row: storedRow(record.Dead, "", fromIntake)},
		"an original": {row: storedRow(record.Processed, "", fromIntake, original)},
	} {
		var marks inboxRowMarks

		marks.addIntake(&test.row)

		assert.Equal(t, test.stripped, consumersOf(marks.stripped), name)
	}
}

func TestF5_CopyWithoutATenantLosesItsDigestOnlyIfNothingNeedsIt(t *testing.T) {
	own := inboxRow(dedup.Processed, ownTenant)
	intake := of("intake")
	inIntake := inboxRow(dedup.Processed, "", intake)

	for name, test := range map[string]struct {
		erasure inbox.Erasure
		rows    facts.Rows
		copies  []string
	}{
		"a copy":                     {rows: facts.Rows{own, storedRow(record.Processed, ownTenant), inIntake}, copies: []string{"intake"}},
		"the erasure has a consumer": {erasure: inbox.Erasure{Consumer: testConsumer}, rows: facts.Rows{own, inIntake}},
		"neither has a digest":       {rows: facts.Rows{inboxRow(dedup.Processed, ownTenant, withoutDigest), inboxRow(dedup.Processed, "", intake, withoutDigest)}},
		"the copy is leased":         {rows: facts.Rows{own, inboxRow(dedup.Leased, "", intake)}},
		"a stored row needs it":      {rows: facts.Rows{own, inIntake, storedRow(record.Dead, "", intake)}},
		"the record of a dead hook":  {rows: facts.Rows{own, inboxRow(dedup.Processed, "", of(testHook))}},
	} {
		var marks inboxRowMarks

		marks.addTenantlessCopies(test.erasure, messageOf("m", test.rows...))

		assert.Equal(t, test.copies, consumersOf(marks.copies), name)
	}
}

func TestF5_OnlyAnUnfinishedRowOfItsConsumerSparesAnInboxRow(t *testing.T) {
	assert.True(t, hasUnfinished(facts.Rows{storedRow(record.Dead, "")}, testConsumer))
	assert.False(t, hasUnfinished(facts.Rows{storedRow(record.Dead, "")}, "shipping"))
	assert.False(t, hasUnfinished(facts.Rows{storedRow(record.Processed, "")}, testConsumer))
}

func TestF5_HandlerWithoutLocksNeverYields(t *testing.T) {
	lower := messageOf("a").Ref()
	own := []facts.Ref{messageOf("b").Ref()}

	assert.False(t, eraseCaller{Handling: &delivery.Handling{Mode: delivery.InLease}, messages: own}.yieldsTo(lower))
	assert.False(t, eraseCaller{Handling: &delivery.Handling{}}.yieldsTo(lower))
}
