package identities

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fill stores the samples in empty tables. Run it with the release of row format 3, or a later one up to release H.
// It leaves a subscriber running, so that the dump has the leases of a crashed process.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	s.splitsInMiddleware = true
	s.accept(purged)
	s.cancel(purged)
	s.purge(inboxstore.Retention{Stored: expired})
	s.fillOutbox()
	// Only one process can tell which payload of an ID was processed.
	s.run(func() {
		s.fillReused()
		s.fillParts()
		s.fillPaused()
		s.await(`SELECT name FROM inbox_schema_routers WHERE consumers <> '[]'`, serviceName) // a forwarder has no consumers
	})
	s.fillLeases()
	s.requireFormats()
}

func (s *service) fillReused() {
	s.fail(inHandler, errDeclined, supersededDead, firstDead, secondDead)
	s.fail(inHandler, errUnavailable, supersededRetry)
	s.send(original, reuse, keyedOriginal, keyedReuse, supersededDead, afterDead, supersededRetry, afterRetry, firstDead, secondDead)
	s.send(paidOriginal, replayedReuse)
}

func (s *service) fillParts() {
	s.fail(inHandler, errUnavailable, splitUnstarted)
	s.fail(inHandler, errDeclined, replayedRemainder)
	s.fail(inSecondPart, errUnavailable, splitRetrying, acceptedRemainder)
	s.fail(inSecondPart, errDeclined, splitDead)
	s.send(split, splitUnstarted, splitRetrying, splitDead, replayedRemainder)
	s.fail(inSecondPart, errDeclined, replayedRemainder)
	s.replay(replayedRemainder)
	s.accept(acceptedRemainder)
	s.await(`SELECT payload FROM inbox_stored WHERE state = 'accepted' AND rejections > 0`, payloads(splitUnstarted, splitRetrying, acceptedRemainder)...)
	s.await(`SELECT payload FROM inbox_stored WHERE state = 'dead' AND topic = '`+splitting+`'`, payloads(splitDead, replayedRemainder)...)
}

func (s *service) fillPaused() {
	s.fail(inMiddleware, errDeclined, provisionalDead)
	s.fail(inHandler, errNack, nacked)
	s.send(provisionalDead, nacked)
	for _, handler := range pausedHandlers {
		_, err := s.in.Pause(s.ctx, inbox.Pause{Name: consumer(handler), By: "operator"})
		require.NoError(s.t, err)
	}
	// A new router would run its middlewares to confirm the key, so the running router must notice the pause.
	time.Sleep(2 * pauses.MaxAge)
	s.send(provisionalPaused, firstPaused, secondPaused)
	s.send(pausedBacklog...)
	s.replay(replayedReuse)
}

func (s *service) fillLeases() {
	s.accept(started, claimed)
	// The leases expire before the time to which backlog.Restore shifts the dump.
	subscriber, err := inboxstore.NewSubscriber(s.in, inboxstore.SubscriberConfig{Workers: 1, Lease: 20 * time.Second})
	require.NoError(s.t, err)
	messages, err := subscriber.Subscribe(s.ctx, consumer(auditing))
	require.NoError(s.t, err)
	require.Equal(s.t, started.messageID(), (<-messages).UUID)
}

func (s *service) fillOutbox() {
	s.append(unclassified, []byte(unclassified))
	var failures atomic.Int32
	publish := func(msg *message.Message) error {
		if msg.UUID != unclassified {
			return nil
		}
		// An unclassified error counts only if another message is published meanwhile.
		if n := failures.Add(1); n <= maxRejections {
			s.append(fmt.Sprint("healthy ", n), []byte("healthy"))
			s.await(`SELECT payload FROM outbox_messages`, unclassified)
		}
		return errUnavailable
	}
	s.forward(publish, func() { s.await(`SELECT failures FROM outbox_messages_unclassified`, fmt.Sprint(maxRejections)) })
	s.append(nilPayload, nil)
	s.append(emptyPayload, []byte{})
}

// ReplaceHostName removes the machine's name from the heartbeats and leases that any fill has left.
func ReplaceHostName(t require.TestingT, db *sql.DB) {
	name, err := os.Hostname()
	require.NoError(t, err)
	for _, statement := range []string{
		`UPDATE inbox_schema_routers SET host = '` + host + `'`,
		`UPDATE inbox_stored SET lease_owner = replace(lease_owner, '` + name + `', '` + host + `') WHERE state = 'leased'`,
	} {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}
}

// requireFormats checks that the release has written each format for the intended samples.
func (s *service) requireFormats() {
	field := func(name string) string { return `metadata LIKE '%` + name + `%'` }
	for condition, want := range map[string][]sample{
		`message_id LIKE 'reused-%'`:                  append(inState(reused), replayedReuse),
		field("second_payload"):                       {secondDead, secondPaused},
		field("key_from_message"):                     {provisionalDead, provisionalPaused},
		field("from_accepted"):                        {acceptedRemainder},
		field("parts") + ` AND state <> 'processed'`:  {splitUnstarted, splitRetrying, splitDead, acceptedRemainder, replayedRemainder},
		`ordering_key LIKE '(paused backlog of %'`:    pausedBacklog,
		`lease_owner LIKE '% (claimed)'`:              {claimed},
		`rejections = 0 AND last_error LIKE '%Nack%'`: {nacked},
	} {
		require.ElementsMatch(s.t, payloads(want...), s.column(s.t, `SELECT payload FROM inbox_stored WHERE `+condition), condition)
	}
	s.await(`SELECT count(*) FROM inbox_messages WHERE message_id = '(the consumer splits messages)'`, "1")
	s.await(`SELECT schedule FROM outbox_messages_recurring`, yearly.Name)
}

func (s *service) accept(all ...sample) {
	for _, sample := range all {
		e := outboxstore.Envelope{Topic: sample.handler, Message: sample.message()}
		_, err := s.in.AcceptOwn(s.ctx, inboxstore.Envelope{Consumer: consumer(sample.handler), Envelope: e})
		require.NoError(s.t, err)
	}
}

func (s *service) append(id string, payload []byte) {
	_, err := s.out.AppendOwn(s.ctx, outboxstore.Envelope{Topic: outboxTopic, Message: message.NewMessage(id, payload)})
	require.NoError(s.t, err)
}

func payloads(all ...sample) (payloads []string) {
	for _, s := range all {
		payloads = append(payloads, s.payload())
	}
	return payloads
}
