package backlog

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var errHandler = errors.New("no such customer")

// Fill runs a router on empty tables and leaves every shape of message in every state.
func Fill(t require.TestingT, work *uow.UnitOfWork) {
	ctx := context.Background()
	var failures sync.Map
	failWith := func(err error, states ...state) {
		for _, sample := range samples(states...) {
			failures.Store(sample.id(), err)
		}
	}
	handle := func(msg *message.Message) error {
		if err, ok := failures.Load(messageID(msg)); ok {
			return err.(error)
		}
		return nil
	}
	unnamed := start(t, work, "", handle)
	defer unnamed.stop()
	unnamed.send(beforeRename)
	unnamed.stop()

	// The dumps of earlier releases have this switch, which the router no longer begins.
	time.Sleep(2 * time.Millisecond)
	for _, handler := range []string{"billing", "shipping"} {
		require.NoError(t, inboxtest.RecordSwitch(ctx, work, serviceName+"/"+handler))
	}

	s := start(t, work, serviceName, handle)
	defer s.stop()
	failWith(errHandler, retrying, blocking, givenUp)
	failWith(middleware.Permanent(errHandler), dead, replayed, edited, failedAgain)
	s.send(samples(filled...)...)
	s.awaitListed(samples(retrying, blocking, givenUp), samples(dead, replayed, edited, failedAgain))

	waitingSeqs, deadSeqs := listed(t, s.store)
	changesOne := func(changed inboxstore.Changed, err error) {
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)
	}
	failWith(errHandler, failedAgain)
	for _, sample := range samples(failedAgain) {
		changesOne(s.store.ReplayDead(ctx, deadSeqs[sample.id()]))
	}
	s.awaitListed(samples(failedAgain), nil)

	s.stop() // replayed and edited messages must stay pending
	for _, shape := range shapes {
		changesOne(s.store.GiveUp(ctx, waitingSeqs[sample{shape, givenUp}.id()]))
		changesOne(s.store.ReplayDead(ctx, deadSeqs[sample{shape, replayed}.id()]))
		changesOne(s.store.EditDead(ctx, deadSeqs[sample{shape, edited}.id()], inboxstore.Edit{Payload: []byte(editedPayload), By: editor}))
	}
}

// awaitListed waits until the samples have failed and are listed as waiting or as dead.
func (s *service) awaitListed(asWaiting, asDead []sample) {
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		waitingSeqs, deadSeqs := listed(t, s.store)
		for _, sample := range asWaiting {
			row, err := s.store.ReadWaiting(context.Background(), waitingSeqs[sample.id()])
			require.NoError(t, err, sample.id())
			require.Equal(t, 1, row.Attempts, sample.id())
		}
		for _, sample := range asDead {
			require.Contains(t, deadSeqs, sample.id())
		}
	}, timeout, 5*poll)
}
