package failure_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
)

func TestMain(m *testing.M) { stagetest.Main(m) }
