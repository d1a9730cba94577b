package record

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func withDigest(digest int64) func(*Record) { return func(r *Record) { r.Key.Digest = digest } }

func TestA2_EstimatedKeyDoesNotDeduplicate(t *testing.T) {
	final := inbox.Key{Consumer: "billing", MessageID: "a", Tenant: "acme", IdempotencyKey: "k", Digest: 7}
	key := func(r *Record) { r.Key = final }
	innerID := func(r *Record) { r.Origin.InnerID = "inner" }

	require.Equal(t, final, fromBroker(key).ConfirmedKey())
	require.Equal(t, final, fromBroker(key, accepted).ConfirmedKey())
	require.Equal(t, inbox.Key{Consumer: "billing", MessageID: "a", Digest: 7}, fromBroker(key, estimated).ConfirmedKey())
	require.Equal(t, inbox.Key{Consumer: "billing", MessageID: "inner", Digest: 7}, fromBroker(key, estimated, innerID).MessageKey())
}

func TestB12_OnlyABrokersMessageAdoptsTheKeyOfItsLatestDelivery(t *testing.T) {
	for name, test := range map[string]struct{ stored, latest, want *Record }{
		"broker's message": {
			stored: fromBroker(estimated, withDigest(7)),
			latest: fromBroker(keyed("acme", "k"), withDigest(8)),
			want:   fromBroker(keyed("acme", "k"), withDigest(8)),
		},
		"unknown digest":   {stored: fromBroker(withDigest(7)), latest: fromBroker(), want: fromBroker(withDigest(7))},
		"accepted message": {stored: fromBroker(accepted), latest: fromBroker(keyed("acme", "k")), want: fromBroker(accepted)},
	} {
		t.Run(name, func(t *testing.T) {
			test.stored.AdoptKeyOf(test.latest)

			require.Equal(t, test.want.Key, test.stored.Key)
			require.Equal(t, test.want.Origin, test.stored.Origin)
		})
	}
}

func TestB11_MetadataSurvivesADecodeEvenIfItIsInvalid(t *testing.T) {
	valid := fromBroker(func(r *Record) { r.Message.Metadata.Set("trace", "1") })

	for _, metadata := range []string{valid.Metadata(), `{"trace": 1}`} {
		r := &Record{Queue: valid.Queue, Key: inbox.Key{MessageID: "a"}, RawMetadata: metadata}

		r.decode()

		require.Equal(t, metadata, r.Metadata())
		require.Equal(t, "billing", r.Key.Consumer)
		require.Nil(t, r.AsCopy().Message, "a missing payload must not be compared as an empty one")
	}
}

func TestA1_RowHasADigestOnlyIfItShowsTheOriginalMessage(t *testing.T) {
	msg := fromBroker().Message
	ofOrder := knownid.Digest("a", msg.Payload, nil)
	copyID := "a#" + strings.Repeat("0", 26)

	for name, test := range map[string]struct {
		id     string
		origin rowformat.Origin
		want   int64
	}{
		"own ID":       {id: "a", want: ofOrder},
		"copy":         {id: copyID, origin: rowformat.Origin{GeneratedID: true, DeliveredID: "a"}, want: ofOrder},
		"inner ID":     {id: "generated", origin: rowformat.Origin{GeneratedID: true, InnerID: "a"}, want: ofOrder},
		"generated ID": {id: "generated", origin: rowformat.Origin{GeneratedID: true}},
		"reused- ID":   {id: ident.ReusedID(inbox.Key{MessageID: "a"})},
		"edited":       {id: "a", origin: rowformat.Origin{Edited: true}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.want, digestOfRow(test.id, msg, test.origin))
		})
	}
}

func TestA1_ReusedRowHasNoEstimatedKeyAndNoRowInItsIntake(t *testing.T) {
	r := fromBroker(keyed("acme", "k"), estimated, failed)
	r.Origin.Intake = &rowformat.Intake{Consumer: "intake", MessageID: "a"}

	moved := r.asReusedRow()

	require.True(t, ident.IsReusedOf(moved.Key.MessageID, "a"))
	require.Empty(t, moved.Key.IdempotencyKey)
	require.Equal(t, rowformat.Origin{Intake: r.Origin.Intake.WithoutRow()}, moved.Origin)
	require.Equal(t, "a different message has taken the ID a; last error: declined", moved.LastError.String)
	require.Equal(t, "k", fromBroker(keyed("acme", "k")).asReusedRow().Key.IdempotencyKey)
}

func TestA1_EditedMessagesWithoutDigestsGetSeparateReusedRows(t *testing.T) {
	require.NotEqual(t, fromBroker(edited).asReusedRow().Key.MessageID, fromBroker(edited, otherPayload).asReusedRow().Key.MessageID)
}

func TestConsumersOfMergesTheQueuesOfEachConsumer(t *testing.T) {
	queues := []string{"shipping", rowformat.RetryQueue("billing"), "shipping" + rowformat.OriginalSuffix(1), "billing"}

	require.Equal(t, []string{"billing", "shipping"}, ConsumersOf(queues))
}
