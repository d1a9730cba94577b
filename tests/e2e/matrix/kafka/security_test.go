//go:build matrix

package kafka_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func TestB16_C15_TLSAndSCRAM(t *testing.T) {
	t.Parallel()

	b := startSecured(t)
	scenario(t, b, "TLS", func(s *service) {
		s.requireDelivery(s.publisher(b.endpoint("SSL")), s.start(b.endpoint("SSL")))
	})
	scenario(t, b, "unknown certificate", func(s *service) {
		s.requireRefusal(endpoint{b.Listener("SSL"), []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: x509.NewCertPool()})}}, "unknown authority")
	})

	for name, m := range map[string]mechanism{"SCRAM-SHA-256": scramSHA256, "SCRAM-SHA-512": scramSHA512} {
		scenario(t, b, name, func(s *service) {
			u := b.newUser(s, m).grant(readTopic, readGroup, writeTopic)
			s.requireDelivery(s.publisher(u.endpoint), s.start(u.endpoint))
		})
	}

	scenario(t, b, "wrong password", func(s *service) {
		u := b.newUser(s, scramSHA512).grant(readTopic, readGroup, writeTopic)
		s.requireRefusal(b.login(scramSHA512, u.name, "wrong-password"), kerr.SaslAuthenticationFailed.Message)
		assert.NotContains(s.t, s.log.String(), "wrong-password")
	})
}

// requireRefusal checks that both clients name the cause, and that the forwarder would keep the message.
func (s *service) requireRefusal(e endpoint, cause string) {
	_, err := s.subscriber(e).Subscribe(s.t.Context(), s.Name)
	require.ErrorContains(s.t, err, cause)
	publisher := s.publisher(e)
	require.ErrorContains(s.t, publisher.Ping(s.t.Context()), cause)
	s.awaitPublishError(publisher, cause)
}

// docs/kafka.md lists these ACLs. Each scenario shows that one is necessary, and that no others are.
func TestB16_C15_MinimalACLs(t *testing.T) {
	t.Parallel()

	b := startSecured(t)
	admin := endpoint{address: b.URL}
	for protocol, options := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		for name, c := range map[string]struct {
			granted []acl
			missing acl
			denial  *kerr.Error
		}{
			"topic": {[]acl{describeTopic, readGroup}, readTopic, kerr.TopicAuthorizationFailed},
			"group": {[]acl{readTopic, describeGroup}, readGroup, kerr.GroupAuthorizationFailed},
		} {
			scenario(t, b, fmt.Sprintf("%s subscriber needs Read on the %s", protocol, name), func(s *service) {
				u := b.newUser(s, scramSHA256).grant(c.granted...) // Read implies Describe
				r := s.start(u.with(options...))
				s.await("a readiness error that names the denial", func() error {
					return wantError(r.Ready(s.t.Context()), c.denial.Message)
				})
				u.grant(c.missing)
				s.requireDelivery(s.publisher(admin), r)
				assert.Equal(s.t, protocol, s.groupType())
			})
		}
	}

	scenario(t, b, "publisher needs Write on the topic", func(s *service) {
		u := b.newUser(s, scramSHA256).grant(describeTopic) // Write implies Describe
		publisher := s.publisher(u.endpoint)
		// Kafka gives no producer ID to a user who may not write to any topic.
		s.awaitPublishError(publisher, kerr.ClusterAuthorizationFailed.Message)
		u.grant(writeTopic)
		s.requireDelivery(publisher, s.start(admin))
	})

	scenario(t, b, "publisher needs Create for a missing topic", func(s *service) {
		s.Delete(s.t)
		u := b.newUser(s, scramSHA256).grant(writeTopic)
		publisher := s.publisher(u.endpoint)
		s.awaitPublishError(publisher, kerr.TopicAuthorizationFailed.Message)
		u.grant(createTopic)
		s.publish(publisher, "a1")
		s.start(admin)
		assert.Equal(s.t, []string{"a1"}, s.awaitHandled(1))
	})

	scenario(t, b, "subscriber needs Create for a missing topic", func(s *service) {
		s.Delete(s.t)
		u := b.newUser(s, scramSHA256).grant(readTopic, readGroup)
		denied := s.start(u.endpoint)
		s.await("a readiness error about the missing topic", func() error {
			return wantError(denied.Ready(s.t.Context()), kerr.UnknownTopicOrPartition.Message, kerr.TopicAuthorizationFailed.Message)
		})
		denied.stop()
		r := s.start(u.grant(createTopic).endpoint)

		require.NoError(s.t, kafkatest.AwaitTopic(s.t.Context(), s.Client, s.Name, 1))
		s.requireDelivery(s.publisher(admin), r)
	})
}

// scenario runs a parallel subtest on a new topic.
func scenario(t *testing.T, b secured, name string, run func(*service)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		run(newService(t, b.Server, 1))
	})
}

// awaitPublishError publishes until the error names the cause, because a slow broker first causes timeouts.
func (s *service) awaitPublishError(publisher *kafka.Publisher, cause string) {
	s.t.Helper()
	s.await("a publish error that names its cause", func() error {
		err := publisher.Publish(s.Name, keyed("refused"))
		require.Error(s.t, err)
		require.NotErrorIs(s.t, err, outboxstore.ErrRejected)
		return wantError(err, cause)
	})
}

// wantError returns nil if err names one of the causes.
func wantError(err error, causes ...string) error {
	for _, cause := range causes {
		if err != nil && strings.Contains(err.Error(), cause) {
			return nil
		}
	}
	return fmt.Errorf("got the error %q, want %q", fmt.Sprint(err), causes)
}
