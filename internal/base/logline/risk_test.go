package logline_test

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
)

func TestRiskUsesTheWarningLevelOrElseTheErrorLevel(t *testing.T) {
	risk := logline.Risk{Event: "unsafe", Message: "WARNING: unsafe"}
	policy := &logline.Policy{}
	var out bytes.Buffer
	risk.Log(policy.Attach(watermill.NewSlogLogger(slog.New(slog.NewTextHandler(&out, nil)))).With(nil), nil)
	require.Contains(t, out.String(), "level=WARN")

	plain := watermill.NewCaptureLogger()
	risk.Log(policy.Attach(plain), nil)
	require.Len(t, plain.Captured()[watermill.ErrorLogLevel], 1)

	events, errs := policy.EndStartup()
	require.Equal(t, []string{"unsafe"}, events)
	require.Empty(t, errs)
}
