package flaky

import (
	"os"
	"testing"
)

func TestFlaky(t *testing.T) {
	switch os.Getenv("FLAKY_TEST") {
	case "fail":
		t.Error("too late")
	case "skip":
		t.Skip()
	}
}
