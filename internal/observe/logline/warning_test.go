package logline_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

var (
	warning = logline.Info{Event: "unsafe", Message: "WARNING: unsafe setting"}
	notice  = logline.Info{Event: "started", Message: "Started"}
)

func TestWarningHasSlogLevelWarn(t *testing.T) {
	for name, adapt := range map[string]func(*slog.Logger) watermill.LoggerAdapter{
		"default": watermill.NewSlogLogger,
		"info mapped to debug": func(l *slog.Logger) watermill.LoggerAdapter {
			return watermill.NewSlogLoggerWithLevelMapping(l, map[slog.Level]slog.Level{slog.LevelInfo: slog.LevelDebug})
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			logger := adapt(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))).With(watermill.LogFields{"router": "eu"})

			notice.Log(logger, nil)
			require.Empty(t, out.String())
			warning.Log(logger, nil)
			require.Contains(t, out.String(), `level=WARN msg="WARNING: unsafe setting" router=eu event=unsafe`)
		})
	}
}

type warningLogger struct {
	*watermill.CaptureLoggerAdapter
	warnings []string
}

func (l *warningLogger) Warn(msg string, _ watermill.LogFields) { l.warnings = append(l.warnings, msg) }

func TestWarningUsesWarnMethod(t *testing.T) {
	logger := &warningLogger{CaptureLoggerAdapter: watermill.NewCaptureLogger()}
	warning.Log(logger, nil)
	require.Equal(t, []string{warning.Message}, logger.warnings)
	require.Empty(t, logger.Captured())
}

func TestWarningFallsBackToInfo(t *testing.T) {
	logger := watermill.NewCaptureLogger()
	warning.Log(logger, nil)
	require.Len(t, logger.Captured()[watermill.InfoLogLevel], 1)
}
