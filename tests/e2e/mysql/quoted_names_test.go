//go:build extended

package mysql_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// quotedNames includes names that become equal if a backslash is added or removed.
var quotedNames = []string{`o'neill`, `o\'neill`, `a\b`, `a\\b`, `"end"\`}

func TestD6_QuotedNamesSelectTheirMessages(t *testing.T) {
	t.Parallel()
	_, work, in := openInbox(t, "?sql_mode=%27TRADITIONAL,NO_BACKSLASH_ESCAPES%27")
	t.Run("inbox", func(t *testing.T) { testQuotedConsumers(t, in) })
	t.Run("outbox", func(t *testing.T) { testQuotedTopics(t, outboxstore.New(work)) })
}

func testQuotedConsumers(t *testing.T, in *inboxstore.Store) {
	ctx := t.Context()
	for _, name := range quotedNames {
		key := inbox.Key{Consumer: name, MessageID: name, Tenant: name, IdempotencyKey: name}
		_, _, err := inboxtest.Protocol(in).Postpone(ctx, delivery.Postponed{Key: key, UUID: name, Topic: name, OrderingKey: name, Payload: []byte(name), Error: name}, hour)
		require.NoError(t, err, name)
	}
	for _, name := range quotedNames {
		filter := inboxstore.DeadFilter{Consumer: name, Topic: name}
		waiting, err := in.ListWaiting(ctx, filter)
		require.NoError(t, err, name)
		require.Len(t, waiting, 1, name)
		_, err = in.GiveUp(ctx, waiting[0].Seq)
		require.NoError(t, err, name)

		dead, err := in.ListDead(ctx, filter)
		require.NoError(t, err, name)
		require.Len(t, dead, 1, name)
		require.Equal(t, name, dead[0].Consumer)

		failures, err := in.FailureGroups(ctx, filter)
		require.NoError(t, err, name)
		require.Len(t, failures.Groups, 1, name)
		require.Equal(t, name, failures.Groups[0].MessageID)

		found, err := in.Find(ctx, inbox.Lookup{Tenant: name, IdempotencyKey: name})
		require.NoError(t, err, name)
		require.Len(t, found, 1, name)
		require.Equal(t, name, found[0].MessageID)

		erased, err := in.Erase(ctx, inbox.Erasure{Consumer: name, MessageID: name})
		require.NoError(t, err, name)
		require.Equal(t, 1, erased.Messages, name)
	}
}

func testQuotedTopics(t *testing.T, out *outboxstore.Store) {
	ctx := t.Context()
	publisher := gochannel.NewGoChannel(gochannel.Config{}, nil)
	defer publisher.Close()

	// forward returns the topics of the messages that remain pending.
	forward := func(cfg outboxstore.ForwarderConfig) (topics []string) {
		forwarder, err := outboxstore.NewForwarder(out, publisher, cfg)
		require.NoError(t, err)
		_, err = forwarder.RunOnce(ctx)
		require.NoError(t, err)

		pending, err := out.List(ctx, outboxstore.Filter{State: outboxstore.Pending})
		require.NoError(t, err)

		for _, row := range pending {
			topics = append(topics, row.Envelope.Topic)
		}

		return topics
	}

	for _, name := range quotedNames {
		for _, topic := range quotedNames {
			_, err := out.AppendOwn(ctx, outboxstore.Envelope{Topic: topic, Message: message.NewMessage(name, nil)})
			require.NoError(t, err)
		}

		_, err := out.Pause(ctx, inbox.Pause{Name: name, By: name})
		require.NoError(t, err)
		require.Equal(t, []string{name}, forward(outboxstore.ForwarderConfig{}))

		_, err = out.Resume(ctx, name)
		require.NoError(t, err)
		require.Empty(t, forward(outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics(name)}))
	}
}
