package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// frozenLink is the suffix of a symbolic link beside the history. The run of labeling that creates the link freezes its
// process. The link's target is the order's ID.
const frozenLink = ".frozen"

const takeovers = "leased handlers frozen until a takeover"

// addLabeling adds a leased handler of accepted messages, and the consumer of its output.
//
// A15: the handler runs at least once, and the output of exactly one run commits, even after a takeover. Printing
// records each output as an effect of labeling, so the checks for lost and doubled effects cover both guarantees.
func (s *stack) addLabeling(r *router.Router, accepted inboxstore.SubscriberConfig, labels message.Subscriber, batch int) error {
	orders, err := inboxstore.NewSubscriber(s.inbox, accepted)
	if err != nil {
		return err
	}

	topic := s.queues()[printing]
	leased := router.Configure(orders, router.SubscriberConfig{Mode: router.Leased, Retry: persistentRetry})
	r.AddHandler(labeling, labeling, leased, topic, nil, func(msg *message.Message) ([]*message.Message, error) {
		response := time.After(20*time.Millisecond + rand.N(40*time.Millisecond)) // a remote call that ignores cancellation
		mishap := s.mishap
		if os.Symlink(msg.UUID, s.History+frozenLink) == nil {
			s.history.add(fault, takeovers, s.Name)
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			mishap = func() error { return nil } // this run must try to commit
		}

		<-response

		// With a stable ID, deduplication would hide the output of a second run.
		label := message.NewMessageWithContext(msg.Context(), watermill.NewUUID(), msg.Payload)
		if rand.IntN(2) == 0 {
			return nil, errors.Join(s.outbox.Publisher().Publish(topic, label), mishap())
		}

		return []*message.Message{label}, mishap()
	})

	r.AddConsumerHandler(printing, topic, router.Configure(labels, router.SubscriberConfig{Batch: batch}), s.handler(labeling))
	return nil
}

// takeOver resumes the frozen run of labeling after the other process has handled its message. Random freezes are often
// too short for that, because a message whose lease has expired waits behind the backlog.
func (s *site) takeOver(ctx context.Context) error {
	link := s.history.file.Name() + frozenLink
	var id string

	// ended counts the runs of the frozen message with one of the results.
	ended := func(results ...string) (n int) {
		_ = s.history.read(func(e event) { // the last line may be incomplete
			if e.subject == labeling && e.id == id && slices.Contains(results, e.what) {
				n++
			}
		})
		return n
	}

	for range 5 { // the frozen process may hold a lock that prevents the takeover
		if !eventually(ctx, patience, func() bool { id, _ = os.Readlink(link); return id != "" }) {
			return errors.New("labeling has not received a message")
		}

		err := s.finish(ctx, producer) // keeps the backlog short
		taken := eventually(ctx, time.Minute, func() bool { return ended(handled) > 0 })
		before := ended(handled, failed)

		for _, m := range s.members {
			m.signal(syscall.SIGCONT)
		}

		if !eventually(ctx, patience, func() bool { return ended(handled, failed) > before }) {
			return fmt.Errorf("the frozen run of labeling has not ended: order %s", id)
		}

		s.start(producer)
		if taken || err != nil {
			return err
		}

		if err := os.Remove(link); err != nil {
			return err
		}
	}

	return fmt.Errorf("no process took over from a frozen run of labeling: order %s", id)
}

// eventually polls done, and reports whether it returned true before the timeout.
func eventually(ctx context.Context, timeout time.Duration, done func() bool) bool {
	for end := time.Now().Add(timeout); time.Now().Before(end) && ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		if done() {
			return true
		}
	}
	return false
}
