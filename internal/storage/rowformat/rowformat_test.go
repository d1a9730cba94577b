package rowformat_test

import (
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

const headerKey = "watermill-inbox-delivered"

func TestB11_RowFormatRoundTrip(t *testing.T) {
	body := []byte("body")
	origins := []rowformat.Origin{{}, {Broker: true}, {Broker: true, Undecorated: true, KeyConfirmed: true, Edited: true, GeneratedID: true}}
	for name, want := range map[string]*message.Message{
		"text":           {UUID: "id", Payload: body, Metadata: message.Metadata{"k": "<é>"}},
		"binary UUID":    {UUID: "\xff", Payload: body},
		"nil payload":    {UUID: "uuid"},
		"empty payload":  {UUID: "uuid", Payload: []byte{}},
		"binary value":   {UUID: "id", Payload: body, Metadata: message.Metadata{"k": "\x00\xff"}},
		"colliding keys": {UUID: "id", Payload: body, Metadata: message.Metadata{"\xfe": "a", "\xff": "b"}},
		"long entry":     {UUID: "id", Payload: body, Metadata: message.Metadata{strings.Repeat("k", 300): strings.Repeat("v", 65<<10)}},
		"reserved key":   {UUID: "id", Payload: body, Metadata: message.Metadata{headerKey: `{"row":"billing id"}`}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, origin := range origins {
				column := rowformat.Encode("billing", "id", want, origin)
				require.NotContains(t, column, `\u0000`, "Postgres rejects it")

				queue := "billing"
				if origin.Edited { // a replay moves the row without encoding it again
					queue = rowformat.RetryQueue(queue)
				}

				got, gotOrigin := rowformat.Parse(queue, "id", append([]byte{}, want.Payload...), column)
				require.Equal(t, origin, gotOrigin)
				require.Equal(t, want.UUID, got.UUID)
				require.Equal(t, want.Payload, got.Payload)
				require.Equal(t, want.Copy().Metadata, got.Metadata)
			}
		})
	}
}

func TestB11_HeaderOfAnotherRowIsIgnored(t *testing.T) {
	column := rowformat.Encode("billing", "other", message.NewMessage("uuid", nil), rowformat.Origin{Broker: true})
	got, origin := rowformat.Parse("billing", "id", nil, column)
	require.Zero(t, origin)
	require.Equal(t, "id", got.UUID)
	require.Contains(t, got.Metadata, headerKey)
}

func TestD3_RowFormatsOfRelease20a0752(t *testing.T) {
	const queue = "billing (waits for its next try)"
	require.Equal(t, queue, rowformat.RetryQueue("billing"))
	require.Equal(t, "billing", rowformat.Consumer(queue))

	for header, broker := range map[string]bool{`{"uuid":"dXVpZA=="}`: true, `{"uuid":"dXVpZA==","accepted":true}`: false} {
		got := &message.Message{UUID: "id", Metadata: message.Metadata{headerKey: header}}
		require.Equal(t, rowformat.Origin{Broker: broker}, rowformat.Decode(queue, got))
		require.Equal(t, "uuid", got.UUID)
		require.Empty(t, got.Metadata)
	}

	require.Equal(t, " (as it was 2)", rowformat.OriginalSuffix(2))
	owner, editor, lastError, ok := rowformat.ParseOriginal("billing (as it was 2)", "operator\nfailed")
	require.True(t, ok)
	require.Equal(t, []string{"billing", "operator", "failed"}, []string{owner, editor, lastError})
}

// A round trip would not notice a renamed field.
func TestD3_OriginFieldsKeepTheirNames(t *testing.T) {
	msg := message.NewMessage("a", nil)
	msg.Metadata.Set("watermill-inbox-delivered", `{"uuid":"YQ==","row":"billing a","broker":true,"undecorated":true,"key_confirmed":true,
		"operator_edited":true,"recompute_key":true,"generated_id":true,"inner_id":"b","transport_id":true,"transport_tenant":true,
		"transport_key":true,"decorated":true,"added_metadata":"offset=1"}`)
	require.Equal(t, rowformat.Origin{
		Broker: true, Undecorated: true, KeyConfirmed: true, Edited: true, RecomputeKey: true, GeneratedID: true, InnerID: "b",
		TransportID: true, TransportTenant: true, TransportKey: true, Decorated: true, AddedMetadata: "offset=1",
	}, rowformat.Decode("billing", msg))
}
