// Package faults breaks what the library promises, at every step of a message's way, and looks at
// what is left afterwards.
package faults

import (
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	if os.Getenv(pointVariable) != "" {
		os.Exit(pointProcess())
	}
	databases.Main(m)
}
