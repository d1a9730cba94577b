package middleware_test

import (
	"testing"

	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
)

func TestMain(m *testing.M) { stagetest.Main(m) }
