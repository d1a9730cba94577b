package main

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func Example() {
	main()
	// Output:
	// Placing one order. The broker delivers every message twice.
	// Billing fails after writing a charge and an event. Both are rolled back.
	// Billing is retried and succeeds.
	// Committed writes:
	// 1 × order-1 is charged
	// 1 × order-1 is placed
	// 1 × report: order-1 is new
	// 1 × report: order-1 is paid
}
