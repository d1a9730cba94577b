//go:build extended

// Package faults injects failures at every step of message processing, and checks that the library's guarantees hold.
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
