package logline_test

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

func TestLogAddsFixedFields(t *testing.T) {
	logger := watermill.NewCaptureLogger()
	cause := errors.New("connection refused")
	fields := watermill.LogFields{"topic": "orders", "remedy": "start the server"}

	logline.Error{Event: "a", Message: "A", Detail: "held", Remedy: "default"}.Log(logger, cause, fields)
	logline.Info{Event: "b", Message: "B", Remedy: "default"}.Log(logger, nil)
	logline.Debug{Event: "c", Message: "C"}.Log(logger, nil)

	captured := logger.Captured()
	require.Len(t, captured, 3)

	failure := captured[watermill.ErrorLogLevel][0]
	require.Equal(t, "A", failure.Msg)
	require.Equal(t, cause, failure.Err)
	require.Equal(t, watermill.LogFields{"event": "a", "topic": "orders", "detail": "held", "remedy": "start the server"}, failure.Fields)
	require.Equal(t, watermill.LogFields{"event": "b", "remedy": "default"}, captured[watermill.InfoLogLevel][0].Fields)
	require.Equal(t, watermill.LogFields{"event": "c"}, captured[watermill.DebugLogLevel][0].Fields)
	require.Len(t, fields, 2, "the caller's fields are not modified")
}
