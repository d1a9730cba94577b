package logline

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"
)

func TestControlsAreEscapedOnce(t *testing.T) {
	const id = "a\nb\x1b\u202e"
	var out bytes.Buffer
	err := errors.New(id)
	fields := watermill.LogFields{"id": id, "ids": []string{id}, "err": id}
	for _, logger := range []watermill.LoggerAdapter{
		watermill.NewStdLoggerWithOut(&out, true, true),
		watermill.NewSlogLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: watermill.LevelTrace}))),
	} {
		out.Reset()
		Error{}.Log(logger, err, fields)
		Info{}.Log(logger, fields)
		Debug{}.Log(logger, fields)
		Risk{}.Log(logger, fields)
		routers := new(Policy).Attach(logger).With(watermill.LogFields{"name": id})
		routers.Error("", err, fields)
		routers.Info("", fields)
		routers.Debug("", fields)

		routers.Trace("", fields)
		require.Equal(t, 8, strings.Count(out.String(), "\n"), out.String())
		require.NotContains(t, out.String(), "\x1b")
		require.Contains(t, out.String(), `a\nb\x1b\u202e`)
		require.ErrorIs(t, escapeError(logger, err), err)
	}

	require.Equal(t, id, fields["id"])
}
