package rabbitmq_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func unmarshal(t require.TestingT, d amqp.Delivery) *message.Message {
	msg, err := rabbitmq.Marshaler{}.Unmarshal(d)
	require.NoError(t, err)
	return msg
}

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// D6: a header of any AMQP type is converted to equivalent text.
func TestD6_HeadersOfEveryType(t *testing.T) {
	headers := amqp.Table{
		"nothing": nil, "text": "plain", "bytes": []byte("plain"), "binary": []byte{0xff, 0}, "nul": "a\x00b", "yes": true,
		"int8": int8(-1), "uint8": byte(200), "int16": int16(-300), "uint16": uint16(60000), "int32": int32(-70000), "uint32": uint32(4e9),
		"int64": int64(math.MinInt64), "int": int(7), "float32": float32(0.1), "float64": 1e300, "infinite": math.Inf(1),
		"decimal": amqp.Decimal{Scale: 3, Value: -12345}, "time": noon,
		"array": []any{int32(1), "two", nil, []any{true}}, "table": amqp.Table{"a": int64(math.MaxInt64), "b": amqp.Table{"c": noon, "f": math.NaN()}},
		"x-death":        []any{amqp.Table{"count": int64(2), "queue": "q", "time": noon, "routing-keys": []any{"k"}}},
		"key\xff\x00end": "clean",
	}

	msg := unmarshal(t, amqp.Delivery{Headers: headers, MessageId: "id"})
	for key, want := range map[string]string{
		"nothing": "", "text": "plain", "bytes": "plain", "binary": "base64:/wA=", "nul": "base64:YQBi", "yes": "true",
		"int8": "-1", "uint8": "200", "int16": "-300", "uint16": "60000", "int32": "-70000", "uint32": "4000000000",
		"int64": "-9223372036854775808", "int": "7", "float32": "0.1", "float64": "1e+300", "infinite": "+Inf",
		"decimal": "-12.345", "time": "2026-03-01T12:00:00Z",
		"array": `[1,"two",null,[true]]`, "table": `{"a":9223372036854775807,"b":{"c":"2026-03-01T12:00:00Z","f":"NaN"}}`,
		"x-death":  `[{"count":2,"queue":"q","routing-keys":["k"],"time":"2026-03-01T12:00:00Z"}]`,
		"key??end": "clean",
	} {
		require.Equal(t, want, msg.Metadata[key], key)
	}

	require.Equal(t, "id", msg.UUID)
	require.Len(t, msg.Metadata, len(headers))
}

// A1: the ID comes from Watermill's header, with the message-id property as the fallback.
func TestA1_IdOfAMessage(t *testing.T) {
	header := wmamqp.DefaultMessageUUIDHeaderKey
	require.Equal(t, "header", unmarshal(t, amqp.Delivery{Headers: amqp.Table{header: "header"}, MessageId: "property"}).UUID)
	require.Equal(t, "property", unmarshal(t, amqp.Delivery{Headers: amqp.Table{header: "header"}, MessageId: "property"}).Metadata[rabbitmq.MetadataMessageID])
	require.Equal(t, "property", unmarshal(t, amqp.Delivery{MessageId: "property"}).UUID)
	require.Equal(t, "42", unmarshal(t, amqp.Delivery{Headers: amqp.Table{header: int64(42)}}).UUID)
	require.Empty(t, unmarshal(t, amqp.Delivery{Body: []byte("x")}).UUID)

	own, err := rabbitmq.Marshaler{UUIDHeader: "own"}.Unmarshal(amqp.Delivery{Headers: amqp.Table{"own": "1", header: "2"}})
	require.NoError(t, err)
	require.Equal(t, "1", own.UUID)
	require.Equal(t, "2", own.Metadata[header])
}

// C2: outbox metadata is published as AMQP properties. Received properties are republished as properties, without
// the fields that the broker added.
func TestC2_PropertiesInAndOut(t *testing.T) {
	in := amqp.Delivery{
		MessageId: "m", CorrelationId: "c", ContentType: "text/plain", ContentEncoding: "gzip", Type: "t", AppId: "app", ReplyTo: "r",
		Expiration: "60000", Priority: 9, Timestamp: noon, UserId: "guest", Exchange: "ex", RoutingKey: "key", Redelivered: true,
		Headers: amqp.Table{"x-death": []any{}, "x-delivery-count": int64(3), "mine": "yes"}, Body: []byte("body"),
	}

	msg := unmarshal(t, in)
	require.True(t, rabbitmq.Redelivered(msg))
	require.Equal(t, "ex", msg.Metadata[rabbitmq.MetadataExchange])
	require.Equal(t, "key", msg.Metadata[rabbitmq.MetadataRoutingKey])
	require.Equal(t, "guest", msg.Metadata[rabbitmq.MetadataUserID])
	require.Equal(t, "3", msg.Metadata["x-delivery-count"])

	out, err := rabbitmq.Marshaler{}.Marshal(msg)
	require.NoError(t, err)

	require.Equal(t, amqp.Publishing{
		MessageId: "m", CorrelationId: "c", ContentType: "text/plain", ContentEncoding: "gzip", Type: "t", AppId: "app", ReplyTo: "r",
		Expiration: "60000", Priority: 9, Timestamp: noon, DeliveryMode: amqp.Persistent, Body: []byte("body"),
		Headers: amqp.Table{"mine": "yes", wmamqp.DefaultMessageUUIDHeaderKey: "m"},
	}, out)

	msg = message.NewMessage("id", nil)
	msg.Metadata = message.Metadata{
		outboxstore.MetadataContentType: "application/json", outboxstore.MetadataSource: "shop",
		outboxstore.MetadataOccurredAt: noon.Add(time.Millisecond).Format(time.RFC3339Nano), "name": "orders.Placed",
	}

	out, err = rabbitmq.Marshaler{Transient: true}.Marshal(msg)
	require.NoError(t, err)
	require.Equal(t, "application/json shop orders.Placed id", strings.Join([]string{out.ContentType, out.AppId, out.Type, out.MessageId}, " "))
	require.Equal(t, noon.Add(time.Millisecond), out.Timestamp)
	require.Equal(t, amqp.Transient, out.DeliveryMode)
	require.Equal(t, "shop", out.Headers[outboxstore.MetadataSource], "the metadata arrives as it was sent, too")
}

// Any message from a third-party producer can be republished, so that dead-lettering cannot get stuck on it.
func TestD6_ForeignPropertiesAreSentOn(t *testing.T) {
	binary := string([]byte{0xff, 0, 1})
	in := amqp.Delivery{
		MessageId: "m", CorrelationId: strings.Repeat(binary, 80), Timestamp: time.UnixMilli(noon.UnixMilli() * 1000), // the producer sent milliseconds instead of seconds
		Headers: amqp.Table{"CC": []any{"copy"}, "amqp.priority": "high", "amqp.redelivered": true, "base64": "base64:eA=="},
	}

	msg := unmarshal(t, in)
	require.False(t, rabbitmq.Redelivered(msg), "only the broker says that")

	require.Equal(t, message.Metadata{
		rabbitmq.MetadataCorrelationID: "base64:" + base64.StdEncoding.EncodeToString([]byte(in.CorrelationId)),
		rabbitmq.MetadataTimestamp:     strconv.FormatInt(noon.UnixMilli(), 10),
		"header.CC":                    `["copy"]`, "header.amqp.priority": "high", "header.amqp.redelivered": "true", "base64": "base64:eA==",
	}, msg.Metadata)

	out, err := rabbitmq.Marshaler{}.Marshal(msg)
	require.NoError(t, err)
	require.Equal(t, in.CorrelationId, out.CorrelationId, "an answer is found by it")
	require.True(t, in.Timestamp.Equal(out.Timestamp))
	require.NotContains(t, out.Headers, "CC", "its copies were sent already")
}

func TestDeadLettersDoNotExpire(t *testing.T) {
	msg := unmarshal(t, amqp.Delivery{MessageId: "m", Expiration: "1000"})
	out, err := rabbitmq.Marshaler{}.Marshal(msg)
	require.NoError(t, err)
	require.Equal(t, "1000", out.Expiration)
	msg.Metadata.Set(middleware.ReasonForPoisonedKey, "planned")
	out, err = rabbitmq.Marshaler{}.Marshal(msg)
	require.NoError(t, err)
	require.Empty(t, out.Expiration)
}

// Metadata that AMQP cannot represent causes a descriptive error.
func TestC6_InvalidMessagesAreRefused(t *testing.T) {
	long := strings.Repeat("x", 256)
	for key, value := range map[string]string{
		long: "", rabbitmq.MetadataType: long, rabbitmq.MetadataPriority: "256", rabbitmq.MetadataTimestamp: "yesterday", rabbitmq.MetadataMessageID: long,
		rabbitmq.MetadataExpiration: "soon", "CC": "somebody", "BCC": "somebody", "large": strings.Repeat("x", 124<<10),
	} {
		msg := message.NewMessage("id", nil)
		msg.Metadata.Set(key, value)
		_, err := rabbitmq.Marshaler{}.Marshal(msg)
		require.ErrorIs(t, err, rabbitmq.ErrInvalid, key)
		require.Less(t, len(err.Error()), 200)

		if key != long && key != "large" {
			require.ErrorContains(t, err, key)
		}
	}

	many := message.NewMessage("id", nil) // within the outbox's limit, but AMQP adds overhead to each header
	for i := range outboxstore.MaxMetadata / 4 {
		many.Metadata.Set(fmt.Sprintf("%04x", i), "")
	}

	_, err := rabbitmq.Marshaler{}.Marshal(many)
	require.ErrorIs(t, err, rabbitmq.ErrInvalid)
}

// Republishing a received message does not change it.
func TestD6_RoundTrip(t *testing.T) {
	word := rapid.StringN(0, 20, 60)
	value := rapid.OneOf(word.AsAny(), rapid.Int64().AsAny(), rapid.Bool().AsAny(), rapid.SliceOf(rapid.Byte()).AsAny(), rapid.Float64().AsAny(),
		rapid.MapOf(word, rapid.Int32()).AsAny())
	name := word.Filter(func(s string) bool {
		return !strings.HasPrefix(s, "amqp.") && !strings.HasPrefix(s, "x-") && !strings.HasPrefix(s, "watermill-inbox-") && s != "name"
	})
	rapid.Check(t, func(t *rapid.T) {
		in := amqp.Delivery{
			MessageId: word.Draw(t, "message-id"), CorrelationId: word.Draw(t, "correlation-id"), ContentType: word.Draw(t, "content-type"),
			Type: word.Draw(t, "type"), ReplyTo: word.Draw(t, "reply-to"), AppId: word.Draw(t, "app-id"), Priority: rapid.Byte().Draw(t, "priority"),
			Body: rapid.SliceOf(rapid.Byte()).Draw(t, "body"), Headers: amqp.Table{},
		}

		if rapid.Bool().Draw(t, "has a time") {
			in.Timestamp = time.Unix(rapid.Int64Range(1, 1<<32).Draw(t, "timestamp"), 0).UTC()
		}

		for key, v := range rapid.MapOfN(name, value, 0, 5).Draw(t, "headers") {
			if object, ok := v.(map[string]int32); ok {
				table := amqp.Table{}
				for k, n := range object {
					table[k] = n
				}
				v = table
			}

			in.Headers[key] = v
		}

		first := unmarshal(t, in)
		requireText(t, first)

		sent, err := rabbitmq.Marshaler{}.Marshal(first)
		require.NoError(t, err)

		second := unmarshal(t, amqp.Delivery{
			MessageId: sent.MessageId, CorrelationId: sent.CorrelationId, ContentType: sent.ContentType, ContentEncoding: sent.ContentEncoding, Type: sent.Type,
			ReplyTo: sent.ReplyTo, AppId: sent.AppId, Priority: sent.Priority, Timestamp: sent.Timestamp, Headers: sent.Headers, Body: sent.Body,
		})

		require.Equal(t, first.UUID, second.UUID)
		require.Equal(t, first.Payload, second.Payload)
		require.True(t, maps.Equal(first.Metadata, second.Metadata), "%q %q", first.Metadata, second.Metadata)

		if in.MessageId != "" && utf8.ValidString(in.MessageId) && !strings.Contains(in.MessageId, "\x00") {
			require.Equal(t, in.MessageId, first.UUID)
		}
	})
}

func requireText(t require.TestingT, msg *message.Message) {
	for key, value := range msg.Metadata {
		for _, text := range []string{key, value, msg.UUID} {
			require.True(t, utf8.ValidString(text), "%q", text)
			require.NotContains(t, text, "\x00")
		}
	}
}

// D6: every delivery can be unmarshaled and republished, and its metadata is text that every database can store.
func FuzzD6_Unmarshal(f *testing.F) {
	f.Add("id", "key", "value", []byte("bytes"), int64(1), 1.5, `{"a":[1,{"b":null}]}`)
	f.Add("", "x-death", "\x00\xff", []byte{0xff}, int64(-1), math.Inf(-1), `[[[[]]]]`)
	f.Add("\xff", "amqp.priority", strings.Repeat("\xff", 255), []byte(nil), int64(0), math.NaN(), `"text"`)

	f.Fuzz(func(t *testing.T, id, key, value string, raw []byte, n int64, x float64, nested string) {
		if max(len(id), len(key)+50, len(value)) > 255 || len(raw)+len(nested) > 10_000 {
			t.Skip("longer than AMQP allows")
		}

		var tree any
		_ = json.Unmarshal([]byte(nested), &tree)

		msg := unmarshal(t, amqp.Delivery{
			MessageId: id, Type: value, CorrelationId: value, Exchange: key, UserId: value, Redelivered: n%2 == 0,
			Headers: amqp.Table{key: value, key + "1": raw, key + "2": n, key + "3": x, key + "4": table(tree), wmamqp.DefaultMessageUUIDHeaderKey + key: raw},
		})

		requireText(t, msg)
		_, err := rabbitmq.Marshaler{}.Marshal(msg)
		require.NoError(t, err)
	})
}

// table converts decoded JSON to AMQP tables and arrays.
func table(tree any) any {
	switch v := tree.(type) {
	case map[string]any:
		t := amqp.Table{}
		for key, element := range v {
			t[key] = table(element)
		}
		return t
	case []any:
		var all []any
		for _, element := range v {
			all = append(all, table(element))
		}
		return all
	default:
		return v
	}
}
