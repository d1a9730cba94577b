package kafka_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func (s *service) awaitReady(subscriber *kafka.Subscriber) {
	s.t.Helper()
	s.await(func() bool { return subscriber.Ping(s.t.Context()) == nil })
}

// The timeout is so long that the test fails if any step waits for a silent address.
func TestB16_SilentSeedsDelayNeitherStartupNorReadiness(t *testing.T) {
	t.Parallel()
	topic := *kafkatest.New(t, 1)
	for range 5 {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer silent.Close()
		topic.Brokers = append([]string{silent.Addr().String()}, topic.Brokers...)
	}
	s := withoutInbox(t, &topic)
	s.send("a1")
	subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.RequestTimeoutOverhead(10 * time.Minute)}})
	ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
	defer cancel()
	require.NoError(t, subscriber.Ping(ctx))
	expect(t, s.subscribe(subscriber), "a1").Ack()
	for range 5 {
		require.NoError(t, subscriber.Ping(ctx))
	}
}

func TestB16_ReadinessWaitsForTheFirstAssignment(t *testing.T) {
	t.Parallel()
	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	joining, admit := make(chan struct{}), make(chan struct{})
	s.Fake.ControlKey(kmsg.JoinGroup.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.DropControl()
		close(joining)
		s.Fake.SleepControl(func() { <-admit })
		return nil, nil, false
	})
	first := s.subscriber(kafka.SubscriberConfig{})
	s.subscribe(first)
	receive(t, joining)
	err := first.Ping(t.Context())
	close(admit)
	require.ErrorContains(t, err, "has not joined its consumer group")
	s.awaitReady(first)

	spare := s.subscriber(kafka.SubscriberConfig{}) // either member gets no partition
	s.subscribe(spare)
	s.awaitReady(spare)
	s.awaitReady(first)
}

func TestB16_ReadinessFailsWhileCommitsKeepFailing(t *testing.T) {
	t.Parallel()
	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	fault := s.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.OffsetMetadataTooLarge, Count: -1})
	s.send("a1")
	subscriber := s.subscriber(kafka.SubscriberConfig{})
	expect(t, s.subscribe(subscriber), "a1").Ack()
	var err error
	s.await(func() bool { err = subscriber.Ping(t.Context()); return err != nil })
	require.ErrorIs(t, err, kerr.OffsetMetadataTooLarge)
	require.Greater(t, fault.Hits(), 1, "a single failure is tolerated")
	fault.Remove()
	s.awaitReady(subscriber)
	require.EqualValues(t, 1, s.Committed(t, s.Name))
}

func TestB16_LagIncludesTheRecordsBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newService(t, kafkatest.New(t, 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.DefaultProduceTopic(s.Name),
		kgo.TransactionalID(s.Name), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, err)
	defer producer.Close()
	s.send("a1")
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), keyed("open")).FirstErr())
	s.send("b1", "b2")
	s.run(s.native(), succeed)
	require.Equal(t, []string{"a1"}, s.awaitProcessed(1))
	s.await(func() bool { return s.lag() == 3 })
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	require.Equal(t, []string{"a1", "b1", "b2"}, s.awaitProcessed(3))
	s.await(func() bool { return s.lag() == 0 })
}
