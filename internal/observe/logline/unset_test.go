package logline_test

import (
	"bytes"
	"errors"
	"log"
	"log/slog"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// captureSlog collects the lines of slog's default logger. The test cannot run in parallel.
func captureSlog(t *testing.T) *bytes.Buffer {
	previous := slog.Default()
	writer := log.Writer()
	t.Cleanup(func() {
		slog.SetDefault(previous)
		log.SetOutput(writer) // SetDefault has redirected package log
	})

	var out bytes.Buffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	return &out
}

func TestE12_UnsetWritesOnlyErrorsToSlog(t *testing.T) {
	logger := logline.Unset{}.With(watermill.LogFields{"router": "shop"}).With(watermill.LogFields{"consumer": "billing"})
	out := captureSlog(t)

	logline.Debug{Event: "skipped"}.Log(logger, nil)
	logline.Info{Event: "started"}.Log(logger, nil)
	logline.Error{Event: "failed"}.Log(logger, errors.New("first\nsecond"), watermill.LogFields{"topic": "orders"})

	assert.Equal(t, 1, strings.Count(out.String(), "\n"), out.String())
	for _, part := range []string{"level=ERROR", "event=failed", "router=shop", "consumer=billing", "topic=orders", `first\nsecond`} {
		assert.Contains(t, out.String(), part)
	}
}

func TestE12_UnsetSummarizesRepeatedErrors(t *testing.T) {
	logger := logline.Summarizing(logline.Unset{})
	out := captureSlog(t)

	for range 25 {
		logline.Error{Event: "failed"}.LogRepeating(logger, errors.New("connection refused"), nil)
	}
	logline.Flush(logger)

	assert.Equal(t, 11, strings.Count(out.String(), "event=failed"), out.String())
	assert.Contains(t, out.String(), "count=15")
}
