// Package inboxfixture gives the tests of the packages under inboxstore/internal a store on a private SQLite database,
// and short ways to put a message into each state. It works under testing/synctest.
//
// Its methods fail the test on an error. All messages belong to [Consumer].
package inboxfixture

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The consumer and the topic of all messages.
const (
	Consumer = "billing"
	Topic    = "orders"
)

// Message describes a message. Only ID is required.
type Message struct {
	ID, Payload            string
	Tenant, IdempotencyKey string
	OrderingKey            string
}

// Key returns the key under which m is deduplicated, with its digest.
func (m Message) Key() inbox.Key {
	return inbox.Key{
		Consumer:       Consumer,
		MessageID:      m.ID,
		Tenant:         m.Tenant,
		IdempotencyKey: m.IdempotencyKey,
		Digest:         knownid.Digest(m.ID, []byte(m.Payload), nil),
	}
}

// Envelope returns m as an argument of Accept.
func (m Message) Envelope() inboxstore.Envelope {
	return inboxstore.Envelope{
		Consumer:       Consumer,
		Message:        message.NewMessage(m.ID, []byte(m.Payload)),
		Tenant:         m.Tenant,
		IdempotencyKey: m.IdempotencyKey,
		OrderingKey:    m.OrderingKey,
	}
}

// Postponed returns m as an argument of Postpone or Behind, with the error "failed".
func (m Message) Postponed() delivery.Postponed {
	return delivery.Postponed{
		Key:         m.Key(),
		UUID:        m.ID,
		Topic:       Topic,
		Payload:     []byte(m.Payload),
		OrderingKey: m.OrderingKey,
		Error:       "failed",
	}
}

// Dead returns the arguments with which Bury stores m as a broker's message, with the error "failed" and no dead hook.
func (m Message) Dead() (inbox.Dead, delivery.Details) {
	details := inboxtest.BrokerDetails()
	details.UUID = m.ID
	details.Digest = m.Key().Digest
	details.OrderingKey = m.OrderingKey

	return inbox.Dead{
		Consumer:       Consumer,
		MessageID:      m.ID,
		Tenant:         m.Tenant,
		IdempotencyKey: m.IdempotencyKey,
		Topic:          Topic,
		Payload:        []byte(m.Payload),
		Error:          "failed",
		Attempts:       1,
	}, details
}

// Inbox is a store on a new database.
type Inbox struct {
	Store    *inboxstore.Store
	Protocol inboxtest.Calls
	DB       *testdb.DB

	t testing.TB
}

// New returns an empty inbox, which lasts until t ends.
func New(t testing.TB, opts ...inboxstore.Option) *Inbox {
	db := testdb.New(t)
	store := inboxstore.New(db.Work, opts...)
	return &Inbox{Store: store, Protocol: inboxtest.Protocol(store), DB: db, t: t}
}

// Accept stores m with AcceptOwn, and returns its result.
func (in *Inbox) Accept(m Message) inboxstore.Result {
	in.t.Helper()

	results, err := in.Store.AcceptOwn(in.t.Context(), m.Envelope())
	require.NoError(in.t, err)
	return results[0]
}

// Process commits a transaction that deduplicates a broker's delivery of m, and returns the outcome.
func (in *Inbox) Process(m Message) (outcome inbox.Outcome) {
	in.t.Helper()

	err := in.DB.Work.Do(in.t.Context(), func(ctx context.Context) (err error) {
		outcome, err = in.Store.TryBegin(ctx, m.Key())
		return err
	})
	require.NoError(in.t, err)
	return outcome
}

// Postpone counts a failure of the broker's message m, and stores a retry that is due after wait.
func (in *Inbox) Postpone(m Message, wait time.Duration) {
	in.t.Helper()

	backoff := func(int) time.Duration { return wait }
	_, _, err := in.Protocol.Postpone(in.t.Context(), m.Postponed(), backoff)
	require.NoError(in.t, err)
}

// Bury stores the broker's message m as dead.
func (in *Inbox) Bury(m Message) {
	in.t.Helper()

	dead, details := m.Dead()
	require.NoError(in.t, in.Protocol.Inbox.Bury(in.t.Context(), dead, details))
}

// Find returns the findings of a message ID.
func (in *Inbox) Find(id string) []inbox.Finding {
	in.t.Helper()

	found, err := in.Store.Find(in.t.Context(), inbox.Lookup{Consumer: Consumer, MessageID: id})
	require.NoError(in.t, err)
	return found
}

// States returns the state of each finding of a message ID.
func (in *Inbox) States(id string) (states []inbox.State) {
	in.t.Helper()

	for _, finding := range in.Find(id) {
		states = append(states, finding.State)
	}
	return states
}
