package main

import (
	"errors"
	"fmt"
	"io"
)

// result is the outcome of one pass.
type result struct {
	name      string // the name of the pass
	orders    int
	charged   int // orders with at least one charge
	consumers []consumerResult
	kills     int
}

// consumerResult is one row of the result table.
type consumerResult struct {
	name                      string
	delivered, skipped        int
	rows, duplicateRows, lost int
}

// processed returns the number of processed deliveries. Each of them committed exactly one row.
func (c consumerResult) processed() int { return c.rows }

// failed returns the number of deliveries that were neither processed nor skipped, because the
// handler failed or its process was killed.
func (c consumerResult) failed() int { return c.delivered - c.processed() - c.skipped }

// newResult combines the delivery counters with the row counts from the database.
func newResult(name string, t tally, c rowCounts, orders int) result {
	line := func(consumer string, rows, distinct int) consumerResult {
		return consumerResult{
			name:          consumer,
			delivered:     t.count(consumer, delivered),
			skipped:       t.count(consumer, skipped),
			rows:          rows,
			duplicateRows: rows - distinct,
			lost:          orders - distinct,
		}
	}

	return result{
		name:    name,
		orders:  c.Orders,
		charged: c.Charged,
		consumers: []consumerResult{
			line(billing, c.Charges, c.Charged),
			line(shipping, c.Shipments, c.Shipped),
		},
	}
}

func (r result) duplicateRows() (n int) {
	for _, c := range r.consumers {
		n += c.duplicateRows
	}
	return n
}

func (r result) lost() (n int) {
	for _, c := range r.consumers {
		n += c.lost
	}
	return n
}

func (r result) skipped() (n int) {
	for _, c := range r.consumers {
		n += c.skipped
	}
	return n
}

// exactlyOnce reports whether every order was charged once and shipped once.
func (r result) exactlyOnce() bool { return r.duplicateRows() == 0 && r.lost() == 0 }

// conclusion describes the outcome of the pass in one sentence.
func (r result) conclusion() string {
	if r.exactlyOnce() {
		return fmt.Sprintf("Pass %s: every order was charged and shipped exactly once.", r.name)
	}

	charges := r.consumers[0]
	shipments := r.consumers[1]
	return fmt.Sprintf("Pass %s: %d duplicate charges, %d duplicate shipments, %d missing charges or shipments.",
		r.name, charges.duplicateRows, shipments.duplicateRows, r.lost())
}

// verdict returns the machine-readable totals that form the last line of the output.
func (r result) verdict() string {
	return fmt.Sprintf("orders=%d charged=%d double=%d lost=%d duplicates_skipped=%d",
		r.orders, r.charged, r.duplicateRows(), r.lost(), r.skipped())
}

// printTable prints one row for each pass and consumer. The header shows how the columns add up.
func printTable(out io.Writer, results []result) error {
	const (
		headerFormat = "%-13s  %-8s  %9s = %9s + %7s + %6s  %6s  %14s  %4s\n"
		rowFormat    = "%-13s  %-8s  %9d   %9d   %7d   %6d  %6d  %14d  %4d\n"
	)

	_, err := fmt.Fprintf(out, headerFormat,
		"pass", "consumer", "delivered", "processed", "skipped", "failed", "rows", "duplicate rows", "lost")
	for _, r := range results {
		for _, c := range r.consumers {
			_, lineErr := fmt.Fprintf(out, rowFormat,
				r.name, c.name, c.delivered, c.processed(), c.skipped, c.failed(), c.rows, c.duplicateRows, c.lost)
			err = errors.Join(err, lineErr)
		}
	}

	return err
}
