package outboxstore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// eachPublisher adds PublishEach to a publisher.
type eachPublisher struct{ message.Publisher }

func (p eachPublisher) PublishEach(topic string, messages ...*message.Message) []error {
	errs := make([]error, len(messages))
	for i, msg := range messages {
		errs[i] = p.Publish(topic, msg)
	}
	return errs
}

func TestC6_Classify(t *testing.T) {
	always := func(class error) func(error) error { return func(error) error { return class } }

	for name, c := range map[string]struct {
		err      error
		classify func(error) error
		event    string
		dead     int
	}{
		"rejected": {
			err:      errPartition,
			classify: always(outboxstore.ErrRejected),
			event:    "outbox_rejections_exhausted",
			dead:     2,
		},
		"wrapped": {
			err:      errPartition,
			classify: outboxstore.Rejected,
			event:    "outbox_rejections_exhausted",
			dead:     2,
		},
		"busy": {
			err:      errPartition,
			classify: always(outboxstore.ErrBusy),
			event:    "outbox_topic_busy",
		},
		"unavailable": {
			err:      errPartition,
			classify: always(outboxstore.ErrUnavailable),
			event:    "outbox_broker_unavailable",
		},
		"nil": {err: errPartition, classify: always(nil), event: "outbox_failure_unclassified"},
		"other error": {
			err:      errPartition,
			classify: always(errors.New("other")),
			event:    "outbox_failure_unclassified",
		},
		"panic": {
			err:      errPartition,
			classify: func(error) error { panic("bug") },
			event:    "outbox_classify_panicked",
		},
		"classified by publisher": {
			err:      outboxstore.Busy(errPartition),
			classify: outboxstore.Rejected,
			event:    "outbox_topic_busy",
		},
	} {
		for _, method := range []string{"Publish", "PublishEach"} {
			t.Run(name+"/"+method, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					o := newPartialOutage(t, c.err)
					log := testlog.New()

					if method == "PublishEach" {
						o.publisher = eachPublisher{o}
					}

					o.addBad(2)
					cfg := outboxstore.ForwarderConfig{Classifier: outboxstore.ClassifierFunc(c.classify), Logger: log}
					defer o.run(cfg)()

					time.Sleep(time.Second)
					if c.dead > 0 {
						assert.Equal(t, 2, log.Count("error", "event=outbox_message_rejected"), "%s", log)
					}

					time.Sleep(2 * time.Minute)
					o.endOutage()
					time.Sleep(time.Minute)

					assert.True(t, log.Has("error", "event="+c.event), "%s", log)

					assert.Len(t, o.publishedBad(), 2-c.dead)
					require.Len(t, o.dead(), c.dead)

					for _, row := range o.dead() {
						assert.Equal(t, 5, row.Rejections)
						assert.Equal(t, errPartition.Error(), row.LastError)
					}
				})
			})
		}
	}
}

func TestC10_ClassifyIsSkippedForAnInterruptedPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newPartialOutage(t, nil)
		o.publisher = fake.PublisherFunc(func(_ string, messages ...*message.Message) error {
			<-messages[0].Context().Done()
			return errors.New("the client is closing")
		})

		o.addBad(1)
		stop := o.run(outboxstore.ForwarderConfig{
			Classifier:    outboxstore.ClassifierFunc(outboxstore.Rejected),
			MaxRejections: 1,
		})
		time.Sleep(time.Second)
		stop()

		assert.Empty(t, o.dead())
	})
}

func TestC7_PublisherReadsTheOrderingKey(t *testing.T) {
	o := newPartialOutage(t, nil)
	keys := map[string]string{}
	o.add("orders", "order-1", "keyed")
	o.add("orders", "", "unkeyed")

	publisher := fake.PublisherFunc(func(topic string, messages ...*message.Message) error {
		keys[messages[0].UUID] = outboxstore.FromMessage(topic, messages[0]).OrderingKey
		return nil
	})
	forwarder, err := outboxstore.NewForwarder(o.store, publisher, outboxstore.ForwarderConfig{})
	require.NoError(t, err)

	_, err = forwarder.RunOnce(t.Context())
	require.NoError(t, err)

	assert.Equal(t, map[string]string{"keyed": "order-1", "unkeyed": ""}, keys)
}

func TestC12_DeadCounterIncludesPanics(t *testing.T) {
	for limit, want := range map[int]int64{1: 1, 2: 0} {
		o := newPartialOutage(t, nil)
		reader := sdkmetric.NewManualReader()
		o.addBad(1)

		panicking := fake.PublisherFunc(func(string, ...*message.Message) error { panic("bug") })
		forwarder, err := outboxstore.NewForwarder(o.store, panicking, outboxstore.ForwarderConfig{
			MaxRejections: limit,
			MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)),
		})
		require.NoError(t, err)

		require.Panics(t, func() { _, _ = forwarder.RunOnce(t.Context()) })
		require.Len(t, o.dead(), int(want))

		var collected metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(t.Context(), &collected))

		var dead int64
		for _, m := range collected.ScopeMetrics[0].Metrics {
			if sum, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == "watermill_inbox.outbox.dead" {
				for _, point := range sum.DataPoints {
					dead += point.Value
				}
			}
		}

		assert.Equal(t, want, dead)
	}
}
