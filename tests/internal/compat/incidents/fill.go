package incidents

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fill stores the samples in empty tables.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	s.fillCrashed(dead)
	s.run(dead, func() {
		s.drain()
		for range 3 {
			activity.RecordTimeout(s.work, compensated.name)
		}
		s.awaitRows(1, `inbox_schema_routers WHERE timeouts <> '[]'`)
	})
	require.Subset(t, contents(compensated), s.hooks) // Verify and Verify0022c50e check whether the hook has run
	s.fillCrashed(slices.Concat(belowLimit, atLimit))
	s.fillOutbox()
	s.fillErased()
}

func (s *service) fillCrashed(all []sample) {
	for _, sample := range all {
		msg := newMessage(sample.name)
		if sample.retry {
			_, _, err := inboxtest.Protocol(s.in).Postpone(s.ctx, delivery.Postponed{
				Key: inbox.Key{Consumer: sample.name, MessageID: msg.UUID}, UUID: msg.UUID, Topic: topic,
				Payload: msg.Payload, Metadata: msg.Metadata, Error: "the provider is unavailable",
			}, func(int) time.Duration { return time.Hour })
			require.NoError(s.t, err)
			s.retryNow(sample)
		} else {
			_, err := s.in.AcceptOwn(s.ctx, inboxstore.Envelope{Consumer: sample.name, Envelope: outboxstore.Envelope{Topic: topic, Message: msg}})
			require.NoError(s.t, err)
		}
		for range sample.leases {
			s.crash(sample)
		}
		s.awaitRows(1, fmt.Sprintf(`inbox_stored WHERE message_id = '%s' AND expired_leases = %d`, sample.name, sample.leases))
	}
}

func (s *service) fillOutbox() {
	_, err := s.out.AppendOwn(s.ctx, outboxstore.Envelope{Topic: topic, Message: newMessage(unpublished)})
	require.NoError(s.t, err)
	s.forward(unavailableBroker{}, func() {
		s.awaitRows(1, `outbox_messages WHERE outage_error IS NOT NULL`)
		s.awaitRows(1, `inbox_schema_routers WHERE standalone AND forwards`)
	})
}

func (s *service) fillErased() {
	s.deliver(inbox.Fresh, erasedByID, erasedByTenant, notErased)
	for _, e := range []inbox.Erasure{{MessageID: erasedByID.MessageID}, {Tenant: erasedByTenant.Tenant}} {
		_, err := s.in.Erase(s.ctx, e)
		require.NoError(s.t, err)
	}
	s.awaitRows(2, `inbox_stored WHERE erased_at IS NOT NULL`)
}

const brokerError = "connection refused"

type unavailableBroker struct{}

func (unavailableBroker) Publish(string, ...*message.Message) error {
	return fmt.Errorf("%w: %s", outboxstore.ErrUnavailable, brokerError)
}

func (unavailableBroker) Close() error { return nil }
