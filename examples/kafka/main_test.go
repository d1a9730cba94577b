package main

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func Example() {
	main()
	// Output:
	// Kafka delivers each account's first deposit twice. The ledger has:
	// checking: 10, 20, 30
	// savings: 10, 20, 30
}
