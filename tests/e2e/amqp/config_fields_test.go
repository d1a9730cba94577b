//go:build extended

package amqp_test

import (
	"crypto/tls"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// The ways in which a field of watermill-amqp's configuration can be treated.
const (
	honoured   = "is honoured"
	refused    = "is refused, with the reason" // tested with fate.refuse
	ignored    = "has no effect, and its comment here says so"
	toTopology = "is the topology builder's"
)

type fate struct {
	is     string
	refuse func(*wmamqp.Config) // sets an invalid value
}

var fates = map[string]fate{
	"Connection.AmqpURI":               {honoured, func(c *wmamqp.Config) { c.Connection.AmqpURI = "localhost" }},
	"Connection.TLSConfig":             {honoured, func(c *wmamqp.Config) { c.Connection.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS13} }}, // invalid with an amqp:// URI
	"Connection.AmqpConfig.SASL":       {is: honoured},
	"Connection.AmqpConfig.Vhost":      {is: honoured},
	"Connection.AmqpConfig.ChannelMax": {is: honoured},
	"Connection.AmqpConfig.FrameSize":  {is: honoured},
	"Connection.AmqpConfig.Heartbeat":  {is: honoured},
	"Connection.AmqpConfig.TLSClientConfig": {honoured, func(c *wmamqp.Config) {
		c.Connection.AmqpConfig.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS13}
	}},
	"Connection.AmqpConfig.Properties":                {is: honoured},
	"Connection.AmqpConfig.Locale":                    {is: honoured},
	"Connection.AmqpConfig.Dial":                      {is: honoured},
	"Connection.AmqpConfig.Recovery":                  {refused, func(c *wmamqp.Config) { c.Connection.AmqpConfig.Recovery = &amqp.Recovery{} }},
	"Connection.Reconnect.BackoffInitialInterval":     {honoured, func(c *wmamqp.Config) { c.Connection.Reconnect.BackoffInitialInterval = -1 }},
	"Connection.Reconnect.BackoffRandomizationFactor": {is: honoured},
	"Connection.Reconnect.BackoffMultiplier":          {honoured, func(c *wmamqp.Config) { c.Connection.Reconnect.BackoffMultiplier = 0.5 }},
	"Connection.Reconnect.BackoffMaxInterval":         {honoured, func(c *wmamqp.Config) { c.Connection.Reconnect.BackoffMaxInterval = 1 }},
	"Marshaler":                    {is: honoured},
	"Exchange.GenerateName":        {honoured, func(c *wmamqp.Config) { c.Exchange.GenerateName = nil }},
	"Exchange.Type":                {is: toTopology},
	"Exchange.Durable":             {is: toTopology},
	"Exchange.AutoDeleted":         {is: toTopology},
	"Exchange.Internal":            {is: toTopology},
	"Exchange.NoWait":              {is: toTopology},
	"Exchange.Arguments":           {is: toTopology},
	"Queue.GenerateName":           {honoured, func(c *wmamqp.Config) { c.Queue.GenerateName = nil }},
	"Queue.Durable":                {is: toTopology},
	"Queue.AutoDelete":             {is: toTopology},
	"Queue.Exclusive":              {is: toTopology},
	"Queue.NoWait":                 {is: toTopology},
	"Queue.Arguments":              {toTopology, func(c *wmamqp.Config) { c.Queue.Arguments = amqp.Table{"x-queue-type": "stream"} }},
	"QueueBind.GenerateRoutingKey": {is: toTopology}, // see also TestA14_QueueWithoutABindingKey
	"QueueBind.NoWait":             {is: toTopology},
	"QueueBind.Arguments":          {is: toTopology},
	"Publish.GenerateRoutingKey":   {honoured, func(c *wmamqp.Config) { c.Publish.GenerateRoutingKey = nil }},
	"Publish.Mandatory":            {is: ignored},
	"Publish.Immediate":            {refused, func(c *wmamqp.Config) { c.Publish.Immediate = true }},
	"Publish.Transactional":        {refused, func(c *wmamqp.Config) { c.Publish.Transactional = true }},
	"Publish.ChannelPoolSize":      {is: ignored},
	"Publish.ConfirmDelivery":      {is: ignored},
	"Consume.NoRequeueOnNack":      {is: honoured},
	"Consume.Consumer":             {is: honoured},
	"Consume.Exclusive":            {is: honoured},
	"Consume.NoLocal":              {is: honoured},
	"Consume.NoWait":               {is: honoured},
	"Consume.Qos.PrefetchCount":    {is: honoured}, // only above 1, because every preset configuration sets 1
	"Consume.Qos.PrefetchSize":     {is: honoured},
	"Consume.Qos.Global":           {is: honoured},
	"Consume.Arguments":            {honoured, func(c *wmamqp.Config) { c.Consume.Arguments = amqp.Table{"x-stream-offset": "first"} }},
	"TopologyBuilder":              {is: honoured},
}

// A14: no configuration field is silently ignored. The test fails if a new release of watermill-amqp
// or the driver adds a field.
func TestA14_EveryFieldOfTheConfiguration(t *testing.T) {
	require.ElementsMatch(t, fields("", reflect.TypeFor[wmamqp.Config]()), slices.Collect(maps.Keys(fates)))

	for name, field := range fates {
		if field.refuse == nil {
			continue
		}

		cfg := wmamqp.NewDurablePubSubConfig("amqp://127.0.0.1:1/", wmamqp.GenerateQueueNameTopicName)
		cfg.Connection.Reconnect = wmamqp.DefaultReconnectConfig()
		cfg.Connection.AmqpConfig = &amqp.Config{}
		_, publisher := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)
		_, subscriber := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, nil)
		require.NoError(t, publisher, name)
		require.NoError(t, subscriber, name)
		field.refuse(&cfg)

		_, publisher = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)
		_, subscriber = rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, nil)
		if publisher == nil {
			publisher = subscriber
		}

		require.ErrorContains(t, publisher, strings.Split(name, ".")[0], name)
	}
}

// fields returns the field names of a configuration, including those of nested structs.
func fields(of string, t reflect.Type) (names []string) {
	for field := range t.Fields() {
		inner := field.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}

		if inner.Kind() == reflect.Struct && inner != reflect.TypeFor[tls.Config]() && inner != reflect.TypeFor[amqp.Recovery]() {
			names = append(names, fields(of+field.Name+".", inner)...)
		} else {
			names = append(names, of+field.Name)
		}
	}

	return names
}

// A14: the publisher uses the configured reconnect backoff, capped at one second, and the connection
// timeout in the URI.
func TestA14_ConnectionSettings(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = mute.Close() })

	cfg := wmamqp.NewDurableQueueConfig("amqp://" + mute.Addr().String() + "/?connection_timeout=50")
	cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: time.Hour, BackoffMultiplier: 1, BackoffMaxInterval: time.Hour}
	p := newPublisher(t, rabbitmq.PublisherConfig{Config: cfg, ConfirmTimeout: time.Hour})
	requireUnavailable(t, p.Publish("t", message.NewMessage("m", nil)), rabbitmq.ErrConnection)

	_, err = mute.Accept()
	require.NoError(t, err)
	const tries = 3

	knocked := make(chan struct{}, 1000)
	go func() {
		for {
			if _, err := mute.Accept(); err != nil {
				return
			}
			knocked <- struct{}{}
		}
	}()

	calls := 0
	for len(knocked) < tries {
		calls++
		requireUnavailable(t, p.Publish("t", message.NewMessage("m", nil)), rabbitmq.ErrConnection)
		time.Sleep(time.Millisecond)
	}

	require.Greater(t, calls, 100, "a call that comes during the pause has the answer of the last try")
}

// A14: watermill-amqp's default topology needs a routing key to bind a queue to an exchange.
func TestA14_QueueWithoutABindingKey(t *testing.T) {
	cfg := wmamqp.NewDurablePubSubConfig(servicetest.AMQPURL(t), wmamqp.GenerateQueueNameTopicName)
	cfg.QueueBind.GenerateRoutingKey = nil
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	_, err := s.Subscribe(t.Context(), topic())
	require.ErrorContains(t, err, "QueueBind.GenerateRoutingKey")
	require.ErrorContains(t, s.SubscribeInitialize(topic()), "QueueBind.GenerateRoutingKey")
}

// D5: a panic in a configuration callback does not block Close.
func TestD5_CloseAfterAPanicOfTheConfiguration(t *testing.T) {
	cfg := queueConfig(t)
	cfg.Queue.GenerateName = func(string) string { panic("planned") }
	s := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})
	require.PanicsWithValue(t, "planned", func() { _, _ = s.Subscribe(t.Context(), "t") })
}

// Each subscription uses a single queue, even if GenerateName returns a new name on every call.
func TestUniqueQueueNames(t *testing.T) {
	url := servicetest.AMQPURL(t)
	name := topic()
	cfg := wmamqp.NewDurablePubSubConfig(url, func(string) string { return topic() })
	cfg.Queue.Exclusive = true
	cfg.Queue.Durable = false
	channel := bare(t, url)
	t.Cleanup(func() { _ = channel.ExchangeDelete(name, false, false) })

	first, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}).Subscribe(t.Context(), name)
	require.NoError(t, err)
	second, err := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}).Subscribe(t.Context(), name)
	require.NoError(t, err)

	published(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}), name)
	nextDelivery(t, first).Ack()
	nextDelivery(t, second).Ack()
}
