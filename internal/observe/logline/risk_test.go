package logline_test

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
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
}

func TestPolicyRejectsByLevel(t *testing.T) {
	risk := logline.Risk{Event: "unsafe", Message: "WARNING: unsafe"}

	for name, test := range map[string]struct {
		warning  logline.Warning
		policy   *logline.Policy
		rejected bool
	}{
		"risk":                  {warning: risk, policy: &logline.Policy{}, rejected: true},
		"accepted risk":         {warning: risk, policy: &logline.Policy{Strict: true, Accepted: []string{"unsafe"}}},
		"caution":               {warning: logline.Caution(risk), policy: &logline.Policy{}},
		"caution under Strict":  {warning: logline.Caution(risk), policy: &logline.Policy{Strict: true}, rejected: true},
		"accepted caution":      {warning: logline.Caution(risk), policy: &logline.Policy{Strict: true, Accepted: []string{"unsafe"}}},
		"advisory under Strict": {warning: logline.Advisory(risk), policy: &logline.Policy{Strict: true}},
	} {
		t.Run(name, func(t *testing.T) {
			logger := test.policy.Attach(watermill.NopLogger{})

			test.warning.Log(logger, nil)

			require.Equal(t, test.rejected, test.warning.Err(logger, nil) != nil)
			require.Equal(t, test.rejected, test.policy.EndStartup() != nil)
		})
	}
}

func TestStartupErrorHasOneParagraphPerProblem(t *testing.T) {
	shared := logline.Risk{Event: "queue_shared", Message: "WARNING: the queue is shared", Detail: "Messages are lost.", Remedy: "Use two queues."}
	unconfirmed := logline.Risk{Event: "no_confirms", Message: "WARNING: no confirms", Remedy: "Replaced."}
	policy := &logline.Policy{}
	logger := policy.Attach(watermill.NopLogger{})

	for _, consumer := range []string{"shipping", "billing", "billing"} {
		shared.Log(logger, watermill.LogFields{"consumer": consumer})
	}
	unconfirmed.Log(logger, watermill.LogFields{"remedy": "Turn them on."})

	require.EqualError(t, policy.EndStartup(), `watermill-inbox rejects no_confirms: no confirms.
  Fix: Turn them on.
  To accept the risk instead: AcceptWarnings: []string{"no_confirms"}

watermill-inbox rejects queue_shared: the queue is shared.
  Found: consumer="billing"
  Found: consumer="shipping"
  Consequence: Messages are lost.
  Fix: Use two queues.
  To accept the risk instead: AcceptWarnings: []string{"queue_shared"}`)
}
