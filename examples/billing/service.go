package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The payloads of the jobs. They name the invoice instead of copying it, so that a handler sees its current state.
type (
	chargeJob struct {
		Invoice string `json:"invoice"`
	}
	reminderJob struct {
		Invoice string `json:"invoice"`
		Number  int    `json:"number"` // from 1
	}
)

// service charges each invoice. If the card is declined, it reminds the customer until a payment arrives.
type service struct {
	work           *uow.UnitOfWork
	invoices       repository
	provider       providerClient
	reminderDelays []time.Duration // from the declined charge to each reminder

	charges   *jobs.Job[chargeJob]
	reminders *jobs.Job[reminderJob]
	events    *jobs.Job[providerEvent]
}

// newService adds the service's handlers to r, whose inbox must use work.
func newService(r *router.Router, work *uow.UnitOfWork, provider providerClient) *service {
	const day = 24 * time.Hour

	s := &service{
		work:           work,
		invoices:       repository{db: uow.Ambient(work)},
		provider:       provider,
		reminderDelays: []time.Duration{3 * day, 7 * day},
	}

	// A handler that calls the provider is leased, so that no transaction stays open during the call.
	s.charges = jobs.Add(r, "charge", s.charge, jobs.Config{Mode: router.Leased})
	s.reminders = jobs.Add(r, "remind", s.remind, jobs.Config{Mode: router.Leased})
	s.events = jobs.Add(r, "provider_event", s.handleEvent, jobs.Config{})

	return s
}

// createInvoice stores an invoice and its charge job in one transaction. A caller can repeat it safely.
func (s *service) createInvoice(ctx context.Context, inv invoice) error {
	return s.work.Do(ctx, func(ctx context.Context) error {
		isNew, err := s.invoices.insert(ctx, inv)
		if err != nil {
			return err
		}
		if !isNew {
			return nil
		}

		return s.charges.Send(ctx, chargeJob{Invoice: inv.ID}, jobs.Options{ID: chargeID(inv.ID)})
	})
}

// charge charges the invoice's card. A timeout or a crash repeats the request, so its idempotency key depends only on
// the invoice. The provider then returns the first result instead of charging again.
func (s *service) charge(ctx context.Context, job chargeJob) error {
	inv, state, err := s.invoices.get(ctx, job.Invoice)
	if err != nil {
		return err
	}
	if state != stateOpen {
		return nil
	}

	paymentID, err := s.provider.charge(ctx, chargeID(inv.ID), inv)
	if errors.Is(err, errDeclined) {
		return middleware.OnComplete(ctx, func(ctx context.Context) error { return s.startReminders(ctx, inv.ID) })
	}
	if err != nil {
		return pauseIfRateLimited(err)
	}

	// The payment commits together with the end of this job.
	paid := payment{ID: paymentID, Invoice: inv.ID, Cents: inv.Cents}
	return middleware.OnComplete(ctx, func(ctx context.Context) error { return s.recordPayment(ctx, paid) })
}

// startReminders schedules the reminders of an invoice whose card was declined.
func (s *service) startReminders(ctx context.Context, invoiceID string) error {
	wasOpen, err := s.invoices.markPastDue(ctx, invoiceID)
	if err != nil {
		return err
	}
	if !wasOpen { // a payment has arrived during the charge
		return nil
	}

	for i, delay := range s.reminderDelays {
		job := reminderJob{Invoice: invoiceID, Number: i + 1}
		if err := s.reminders.Send(ctx, job, jobs.Options{ID: job.id(), DueAt: time.Now().Add(delay)}); err != nil {
			return err
		}
	}
	return nil
}

// remind asks the provider to send the customer a payment link.
func (s *service) remind(ctx context.Context, job reminderJob) error {
	inv, state, err := s.invoices.get(ctx, job.Invoice)
	if err != nil {
		return err
	}

	// A payment cannot cancel a reminder that has already started, or a dead one that an operator replays.
	if state != statePastDue {
		return nil
	}

	return pauseIfRateLimited(s.provider.remind(ctx, job.id(), inv))
}

// handleEvent handles an event of the provider's webhook, in a transaction.
func (s *service) handleEvent(ctx context.Context, event providerEvent) error {
	if event.Type != eventPaymentSucceeded {
		return nil
	}

	inv, _, err := s.invoices.get(ctx, event.Payment.Invoice)
	if err != nil {
		return err
	}

	// No retry can fix another amount, so the event becomes dead, and waits for an operator.
	if event.Payment.Cents != inv.Cents {
		return middleware.Permanent(fmt.Errorf("payment %s has %d cents, but invoice %s has %d",
			event.Payment.ID, event.Payment.Cents, inv.ID, inv.Cents))
	}

	return s.recordPayment(ctx, event.Payment)
}

// recordPayment marks an invoice as paid, and cancels its reminders. The charge and the webhook can both report one
// payment, in either order.
func (s *service) recordPayment(ctx context.Context, p payment) error {
	if err := s.invoices.markPaid(ctx, p); err != nil {
		return err
	}

	// Cancel changes nothing if a reminder has been sent, or was never scheduled.
	for i := range s.reminderDelays {
		job := reminderJob{Invoice: p.Invoice, Number: i + 1}
		if _, err := s.reminders.Cancel(ctx, job.id()); err != nil {
			return err
		}
	}
	return nil
}

// pauseIfRateLimited returns err. After a 429, the result also pauses the handler's other jobs, on all replicas.
func pauseIfRateLimited(err error) error {
	if limited, ok := errors.AsType[rateLimitError](err); ok {
		return middleware.PauseFor(limited.retryAfter, err)
	}
	return err
}

// These IDs identify a job in the inbox, and are its idempotency key at the provider.

func chargeID(invoiceID string) string { return "charge-" + invoiceID }
func (j reminderJob) id() string       { return fmt.Sprintf("reminder-%d-%s", j.Number, j.Invoice) }
