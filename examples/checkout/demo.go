package main

import (
	"context"
	"fmt"
	"io"
	"time"
)

// demo places four orders, one after another, and prints how each ends.
func demo(ctx context.Context, s *shop, provider *fakeProvider, out io.Writer) error {
	if _, err := s.db.ExecContext(ctx, `INSERT INTO stock VALUES ('lamp', 5)`); err != nil {
		return err
	}

	_, _ = fmt.Fprintln(out, "The shop has 5 lamps at 2500 cents each.")

	scenes := []struct{ card, story string }{
		{card: cardGood, story: "The provider accepts the card."},
		{card: cardDeclined, story: "The provider declines the card."},
		{card: cardSlow, story: "The provider charges the card, but answers after the payment timeout."},
		{card: cardNoAnswer, story: "The provider charges the card, but never answers."},
	}
	for i, scene := range scenes {
		o := order{
			ID:       fmt.Sprint("order-", i+1),
			Customer: "customer-1",
			Item:     "lamp",
			Card:     scene.card,
			Cents:    2500,
		}
		_, _ = fmt.Fprintf(out, "\n%s: %s\n", o.ID, scene.story)

		if err := s.place(ctx, o); err != nil {
			return err
		}

		if o.Card == cardSlow {
			if err := answerLate(ctx, s, provider, o.ID); err != nil {
				return err
			}
		}

		if err := report(ctx, s, provider, o.ID, out); err != nil {
			return err
		}
	}

	return nil
}

// answerLate makes the order's timeout due while the provider holds back its response.
func answerLate(ctx context.Context, s *shop, provider *fakeProvider, id string) error {
	defer close(provider.releaseSlowResponses)

	isCharged := func() (bool, error) { return provider.payment(id).charged > 0, nil }
	if err := poll(ctx, isCharged); err != nil {
		return err
	}

	if _, err := s.outbox.Reschedule(ctx, topicTimeout, messageID(topicTimeout, id), time.Now()); err != nil {
		return err
	}

	return poll(ctx, func() (bool, error) {
		current, _, err := s.status(ctx, id)
		return current != pending, err
	})
}

// report waits until the order has ended, and prints the result.
func report(ctx context.Context, s *shop, provider *fakeProvider, id string, out io.Writer) error {
	return poll(ctx, func() (bool, error) {
		current, reason, err := s.status(ctx, id)
		if err != nil {
			return false, err
		}
		if !current.final() {
			return false, nil
		}

		var available int
		if err := s.db.QueryRowContext(ctx, `SELECT available FROM stock`).Scan(&available); err != nil {
			return false, err
		}

		p := provider.payment(id)
		_, _ = fmt.Fprintf(out, "  %s (%s): charged %d, refunded %d, %d lamps left\n",
			current, reason, p.charged, p.refunded, available)
		return true, nil
	})
}

// poll calls done until it reports true or fails, or until ctx is canceled.
func poll(ctx context.Context, done func() (bool, error)) error {
	for {
		ok, err := done()
		if err != nil {
			return err
		}
		if ok {
			return nil
		}

		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
