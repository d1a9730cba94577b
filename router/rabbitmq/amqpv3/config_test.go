package amqpv3

import (
	"crypto/tls"
	"reflect"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	v2 "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	v3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
)

// ownOfRelease lists the version-specific fields, which are converted instead of copied. See TestA14_Marshalers
// and TestA14_TopologyBuilderOfV3.
var ownOfRelease = map[string]bool{"Marshaler": true, "TopologyBuilder": true}

// A14: every field of the v3 configuration survives conversion to v2, and back for a topology builder. Reflection
// covers the fields that later releases of either version add.
func TestA14_EveryFieldIsCarried(t *testing.T) {
	var cfg v3.Config
	fill(t, "", reflect.ValueOf(&cfg).Elem(), new(int))
	converted := Config(cfg)
	carried := map[string]any{}
	back := map[string]any{}

	given := leaves("", reflect.ValueOf(cfg), map[string]any{})
	require.Equal(t, given, leaves("", reflect.ValueOf(converted), carried), "v3's fields, and v2's")
	require.Equal(t, given, leaves("", reflect.ValueOf(toV3(converted)), back), "on the way back")
	require.Greater(t, len(given), 30)
}

// fill sets every field to a nonzero value, distinct where the type allows it.
func fill(t *testing.T, path string, v reflect.Value, n *int) {
	*n++
	switch {
	case ownOfRelease[path]:
	case v.Type() == reflect.TypeFor[*tls.Config]():
		v.Set(reflect.ValueOf(&tls.Config{MinVersion: tls.VersionTLS13}))
	case v.Type() == reflect.TypeFor[*amqp.Config]():
		v.Set(reflect.ValueOf(&amqp.Config{Locale: "de_DE"}))
	case v.Type() == reflect.TypeFor[amqp.Table]():
		v.Set(reflect.ValueOf(amqp.Table{path: *n}))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(t, path+v.Type().Field(i).Name, v.Field(i), n)
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, path, v.Elem(), n)
	case v.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), func([]reflect.Value) []reflect.Value { return []reflect.Value{reflect.ValueOf(path)} }))
	case v.Kind() == reflect.String:
		v.SetString(path)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(*n))
	case v.CanFloat():
		v.SetFloat(float64(*n))
	default:
		require.Fail(t, "a field of a kind that the test does not know", "%s %s", path, v.Type())
	}
}

// leaves returns the values of all fields by path. For a function field, it uses the function's result.
func leaves(path string, v reflect.Value, into map[string]any) map[string]any {
	switch {
	case ownOfRelease[path]:
		into[path] = nil
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			leaves(path+v.Type().Field(i).Name, v.Field(i), into)
		}
	case v.Kind() == reflect.Pointer && !v.IsNil() && v.Type().Elem().PkgPath() != "crypto/tls" && v.Type() != reflect.TypeFor[*amqp.Config]():
		leaves(path, v.Elem(), into)
	case v.Kind() == reflect.Func && !v.IsNil():
		into[path] = v.Call([]reflect.Value{reflect.ValueOf("")})[0].String()
	default:
		into[path] = v.Interface()
	}

	return into
}

// foreign is a custom marshaler.
type foreign struct{ v3.Marshaler }

// A14: package rabbitmq recognizes the built-in marshalers of v2, so Config converts those of v3 and preserves their settings.
func TestA14_Marshalers(t *testing.T) {
	for _, test := range []struct {
		v3   v3.Marshaler
		want v2.Marshaler
	}{
		{nil, nil},
		{v3.DefaultMarshaler{MessageUUIDHeaderKey: "id"}, v2.DefaultMarshaler{MessageUUIDHeaderKey: "id"}},
		{&v3.DefaultMarshaler{NotPersistentDeliveryMode: true}, &v2.DefaultMarshaler{NotPersistentDeliveryMode: true}},
		{v3.CorrelatingMarshaler{NotPersistentDeliveryMode: true}, v2.CorrelatingMarshaler{NotPersistentDeliveryMode: true}},
		{&v3.CorrelatingMarshaler{}, &v2.CorrelatingMarshaler{}},
		{foreign{v3.DefaultMarshaler{}}, foreign{v3.DefaultMarshaler{}}},
	} {
		require.Equal(t, test.want, Config(v3.Config{Marshaler: test.v3}).Marshaler)
	}

	hooked := Config(v3.Config{Marshaler: v3.DefaultMarshaler{PostprocessPublishing: func(p amqp.Publishing) amqp.Publishing {
		p.AppId = "app"
		return p
	}}}).Marshaler

	p, err := hooked.Marshal(message.NewMessage("m", nil))
	require.NoError(t, err)
	require.Equal(t, "app", p.AppId)
}

// recorder is a custom v3 topology builder that records its arguments.
type recorder struct {
	v3.DefaultTopologyBuilder
	params   v3.BuildTopologyParams
	exchange string
	configs  []v3.Config
}

func (r *recorder) BuildTopology(_ *amqp.Channel, params v3.BuildTopologyParams, cfg v3.Config, _ watermill.LoggerAdapter) error {
	r.params = params
	r.configs = append(r.configs, cfg)
	return nil
}

func (r *recorder) ExchangeDeclare(_ *amqp.Channel, exchange string, cfg v3.Config) error {
	r.exchange = exchange
	r.configs = append(r.configs, cfg)
	return nil
}

// A14: a v3 topology builder receives the same parameters as under v3. Its configuration includes changes made
// after the conversion.
func TestA14_TopologyBuilderOfV3(t *testing.T) {
	own := &recorder{}
	cfg := v3.NewDurableTopicConfig("amqp://localhost", "exchange", "queue")
	cfg.TopologyBuilder = own
	cfg.Marshaler = v3.CorrelatingMarshaler{}
	converted := Config(cfg)
	converted.Queue.Arguments = amqp.Table{"x-queue-type": "quorum"}
	converted.Connection.Reconnect = &v2.ReconnectConfig{BackoffMaxInterval: time.Minute}
	builder := converted.TopologyBuilder.(builderAdapter)
	require.NoError(t, builder.BuildTopicTopology(nil, "orders.#", "queue", "exchange", converted, nil))
	require.NoError(t, builder.ExchangeDeclare(nil, "exchange", converted))
	require.Equal(t, v3.BuildTopologyParams{Topic: "orders.#", QueueName: "queue", ExchangeName: "exchange", RoutingKey: "orders.#"}, own.params)
	require.Equal(t, "exchange", own.exchange)
	for _, got := range own.configs {
		require.Equal(t, "quorum", got.Queue.Arguments["x-queue-type"])
		require.Equal(t, time.Minute, got.Connection.Reconnect.BackoffMaxInterval)
		require.Equal(t, v3.CorrelatingMarshaler{}, got.Marshaler)
		require.Same(t, own, got.TopologyBuilder)
	}

	require.NoError(t, builder.BuildTopology(nil, "queue", "exchange", converted, nil), "of watermill-amqp/v2, which names no topic")
	require.Equal(t, "queue", own.params.Topic)

	converted.QueueBind.GenerateRoutingKey = nil
	require.ErrorContains(t, builder.BuildTopicTopology(nil, "t", "queue", "exchange", converted, nil), "QueueBind.GenerateRoutingKey is nil")
}
