package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// The statements of this file run on SQLite and on PostgreSQL.
const schema = `
CREATE TABLE invoices (
	id    text PRIMARY KEY,
	email text NOT NULL,
	card  text NOT NULL,
	cents bigint NOT NULL CHECK (cents > 0),
	state text NOT NULL
);
CREATE TABLE payments (
	id         text PRIMARY KEY,
	invoice_id text NOT NULL REFERENCES invoices,
	cents      bigint NOT NULL
)`

type invoice struct {
	ID    string
	Email string
	Card  string // the provider's token, not the card's number
	Cents int64
}

type payment struct {
	ID      string `json:"id"` // the provider assigns it
	Invoice string `json:"invoice"`
	Cents   int64  `json:"cents"`
}

type invoiceState string

const (
	stateOpen    invoiceState = "open"
	statePastDue invoiceState = "past due" // the card was declined
	statePaid    invoiceState = "paid"
)

var errInvoiceChanged = errors.New("another invoice has this ID")

// repository stores invoices and payments. db comes from uow.Ambient, so each method runs in the transaction of its
// context, if there is one.
type repository struct{ db *sql.DB }

// insert stores an open invoice. It returns false for a duplicate, and errInvoiceChanged if only the ID is the same.
func (r repository) insert(ctx context.Context, inv invoice) (isNew bool, err error) {
	isNew, err = r.changeRow(ctx, `INSERT INTO invoices VALUES ($1, $2, $3, $4, $5) ON CONFLICT (id) DO NOTHING`,
		inv.ID, inv.Email, inv.Card, inv.Cents, stateOpen)
	if err != nil {
		return false, err
	}
	if isNew {
		return true, nil
	}

	stored, _, err := r.get(ctx, inv.ID)
	if err != nil {
		return false, err
	}
	if stored != inv {
		return false, fmt.Errorf("invoice %s: %w", inv.ID, errInvoiceChanged)
	}
	return false, nil
}

func (r repository) get(ctx context.Context, id string) (inv invoice, state invoiceState, err error) {
	row := r.db.QueryRowContext(ctx, `SELECT id, email, card, cents, state FROM invoices WHERE id = $1`, id)
	if err := row.Scan(&inv.ID, &inv.Email, &inv.Card, &inv.Cents, &state); err != nil {
		return invoice{}, "", fmt.Errorf("read invoice %s: %w", id, err)
	}
	return inv, state, nil
}

// markPastDue changes an open invoice. The condition is in the statement, so a concurrent payment is never undone.
func (r repository) markPastDue(ctx context.Context, id string) (wasOpen bool, err error) {
	return r.changeRow(ctx, `UPDATE invoices SET state = $1 WHERE id = $2 AND state = $3`, statePastDue, id, stateOpen)
}

// markPaid stores a payment once. If a customer pays an invoice twice, both payments are stored, for a refund.
func (r repository) markPaid(ctx context.Context, p payment) error {
	if _, err := r.db.ExecContext(ctx, `UPDATE invoices SET state = $1 WHERE id = $2`, statePaid, p.Invoice); err != nil {
		return err
	}

	_, err := r.db.ExecContext(ctx, `INSERT INTO payments VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING`, p.ID, p.Invoice, p.Cents)
	return err
}

// changeRow runs a statement, and reports whether it has changed a row.
func (r repository) changeRow(ctx context.Context, statement string, args ...any) (bool, error) {
	result, err := r.db.ExecContext(ctx, statement, args...)
	if err != nil {
		return false, err
	}

	rows, err := result.RowsAffected()
	return rows > 0, err
}
