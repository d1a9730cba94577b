package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// demo plays the provider and the customers, and prints what the service does.
type demo struct {
	out      io.Writer
	service  *service
	store    *inboxstore.Store
	provider *fakeProvider
	webhook  *httptest.Server
	secret   string
}

func (d demo) run(ctx context.Context) error {
	if err := d.chargeThroughAnOutage(ctx); err != nil {
		return err
	}

	d.printf("")
	return d.remindUntilPaid(ctx)
}

func (d demo) chargeThroughAnOutage(ctx context.Context) error {
	inv := invoice{ID: "invoice-1", Email: "ada@example.com", Card: cardGood, Cents: 2500}
	d.printf("%s: 2500 cents, while the provider is overloaded.", inv.ID)

	d.provider.become(rateLimited)
	if err := d.service.createInvoice(ctx, inv); err != nil {
		return err
	}
	if err := d.awaitProvider(ctx, func(t totals) bool { return t.rejected > 0 }); err != nil {
		return err
	}
	d.printf("  The provider answers 429, so all charges pause for a second.")

	d.provider.become(silent)
	if err := d.awaitProvider(ctx, func(t totals) bool { return len(t.charges) > 0 }); err != nil {
		return err
	}
	d.printf("  The provider charges the card, but the request times out.")

	d.provider.become(healthy)
	if err := d.awaitPaid(ctx, inv.ID); err != nil {
		return err
	}
	d.printf("  The retry has the same idempotency key, and gets the same payment.")
	d.printf("  The invoice is paid. Charges at the provider: %d.", len(d.provider.soFar().charges))

	return nil
}

func (d demo) remindUntilPaid(ctx context.Context) error {
	inv := invoice{ID: "invoice-2", Email: "bob@example.com", Card: cardDeclined, Cents: 4000}
	d.printf("%s: 4000 cents, on a card that the provider declines.", inv.ID)

	if err := d.service.createInvoice(ctx, inv); err != nil {
		return err
	}
	if err := d.awaitProvider(ctx, func(t totals) bool { return len(t.reminders) > 0 }); err != nil {
		return err
	}
	if err := d.printSecondReminder(ctx, inv.ID, "The first reminder is sent."); err != nil {
		return err
	}

	paid := payment{ID: "transfer-1", Invoice: inv.ID, Cents: inv.Cents}
	webhooks := []struct{ story, secret string }{
		{story: "A webhook with a wrong signature reports a payment", secret: "wrong"},
		{story: "The customer pays, and the provider's webhook reports it", secret: d.secret},
		{story: "The provider sends that webhook again", secret: d.secret},
	}
	for _, w := range webhooks {
		status, err := d.postPayment(ctx, w.secret, paid)
		if err != nil {
			return err
		}
		d.printf("  %s: %d %s.", w.story, status, http.StatusText(status))
	}

	if err := d.awaitPaid(ctx, inv.ID); err != nil {
		return err
	}
	return d.printSecondReminder(ctx, inv.ID, "The invoice is paid.")
}

func (d demo) postPayment(ctx context.Context, secret string, p payment) (status int, err error) {
	request, err := newPaymentWebhook(ctx, d.webhook.URL, secret, p)
	if err != nil {
		return 0, err
	}

	response, err := d.webhook.Client().Do(request)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

// printSecondReminder prints story, and the state that the inbox has for an invoice's second reminder.
func (d demo) printSecondReminder(ctx context.Context, invoiceID, story string) error {
	second := reminderJob{Invoice: invoiceID, Number: 2}
	found, err := d.store.Find(ctx, inboxstore.Lookup{MessageID: second.id()})
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return fmt.Errorf("the inbox has no job %s", second.id())
	}

	job := found[0]
	state := string(job.State)
	if job.At.After(job.Now) {
		state = fmt.Sprintf("due in %.0f days", job.At.Sub(job.Now).Hours()/24)
	}

	d.printf("  %s The second reminder is %s.", story, state)
	return nil
}

func (d demo) awaitProvider(ctx context.Context, reached func(totals) bool) error {
	return await(ctx, func() (bool, error) { return reached(d.provider.soFar()), nil })
}

func (d demo) awaitPaid(ctx context.Context, invoiceID string) error {
	return await(ctx, func() (bool, error) {
		_, state, err := d.service.invoices.get(ctx, invoiceID)
		return state == statePaid, err
	})
}

// await polls until check returns true or fails.
func await(ctx context.Context, check func() (bool, error)) error {
	for {
		done, err := check()
		if err != nil {
			return err
		}
		if done {
			return nil
		}

		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (d demo) printf(format string, args ...any) { _, _ = fmt.Fprintf(d.out, format+"\n", args...) }
