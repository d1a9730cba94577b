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
	name                  string
	delivered, skipped    int
	effects, double, lost int
}

// handled returns the number of processed deliveries. Each of them committed exactly one row.
func (c consumerResult) handled() int { return c.effects }

// failed returns the number of deliveries that were neither processed nor skipped, because the
// handler failed or its process was killed.
func (c consumerResult) failed() int { return c.delivered - c.handled() - c.skipped }

// newResult combines the delivery counters with the row counts from the database.
func newResult(name string, t tally, c counts, orders int) result {
	line := func(consumer string, rows, distinct int) consumerResult {
		return consumerResult{
			name: consumer, delivered: t.count(consumer, delivered), skipped: t.count(consumer, skipped),
			effects: rows, double: rows - distinct, lost: orders - distinct,
		}
	}
	return result{name: name, orders: c.Orders, charged: c.Charged, consumers: []consumerResult{
		line(billing, c.Charges, c.Charged),
		line(shipping, c.Shipments, c.Shipped),
	}}
}

func (r result) double() (n int) {
	for _, c := range r.consumers {
		n += c.double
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

// verdict returns the machine-readable totals that form the last line of the output.
func (r result) verdict() string {
	return fmt.Sprintf("orders=%d charged=%d double=%d lost=%d duplicates_skipped=%d",
		r.orders, r.charged, r.double(), r.lost(), r.skipped())
}

// printTable prints one row for each pass and consumer. The header shows how the columns add up.
func printTable(out io.Writer, results []result) error {
	const heads, numbers = "%-12s  %-8s  %9s = %7s + %7s + %6s  %8s  %14s  %5s\n", "%-12s  %-8s  %9d   %7d   %7d   %6d  %8d  %14d  %5d\n"
	_, err := fmt.Fprintf(out, heads, "pass", "consumer", "delivered", "handled", "skipped", "failed", "effects", "double effects", "lost")
	for _, r := range results {
		for _, c := range r.consumers {
			_, lineErr := fmt.Fprintf(out, numbers, r.name, c.name, c.delivered, c.handled(), c.skipped, c.failed(), c.effects, c.double, c.lost)
			err = errors.Join(err, lineErr)
		}
	}
	return err
}
