//go:build release

package browser

import (
	"bytes"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// everyAction has the steps of each action from an empty database to its result page.
var everyAction = []struct {
	name   string
	run    func(s *session)
	result string
}{
	{"pause a consumer", func(s *session) {
		s.visit("inbox/pause?name=billing")
		s.fill("reason", "secret")
		s.choose("Pause")
	}, "“billing” is paused."},

	{"pause a topic", func(s *session) {
		s.visit("")
		s.fill("name", "orders")
		s.choose("Pause topic")
	}, "“orders” is paused."},

	{"change a pause", func(s *session) {
		_, err := s.inbox.Pause(s.t.Context(), inbox.Pause{Name: "billing"})
		require.NoError(s.t, err)
		s.visit("")
		s.choose("Change …")
		s.fill("for", "2 hours")
		s.choose("Change the pause")
	}, "“billing” is paused until"},

	{"resume a consumer", func(s *session) {
		_, err := s.inbox.Pause(s.t.Context(), inbox.Pause{Name: "billing"})
		require.NoError(s.t, err)
		s.visit("")
		s.choose("Resume")
	}, "“billing” was resumed."},

	{"resume a topic", func(s *session) {
		_, err := s.outbox.Pause(s.t.Context(), inbox.Pause{Name: "orders"})
		require.NoError(s.t, err)
		s.visit("")
		s.choose("Resume")
	}, "“orders” was resumed."},

	{"reschedule", func(s *session) {
		s.addScheduled("first")
		s.visit("outbox/1")
		s.fill("due", "in 3d")
		s.choose("Reschedule")
	}, "was rescheduled"},

	{"cancel", func(s *session) {
		s.addScheduled("first")
		s.visit("outbox/1")
		s.choose("Cancel …")
		s.choose("Cancel 1")
	}, "1 of 1 message canceled."},

	{"publish now", func(s *session) {
		s.addScheduled("first")
		s.visit("outbox/1")
		s.choose("Publish now")
		s.choose("Publish 1 now")
	}, "1 of 1 message queued for publishing."},

	{"edit in the inbox", func(s *session) {
		s.addDead("first", []byte("{}"))
		s.visit("inbox/1")
		s.fill("payload", `["secret"]`)
		s.choose("Save and replay")
	}, "was edited and replayed."},

	{"edit in the outbox", func(s *session) {
		s.addUnpublishable("first")
		s.visit("outbox/1")
		s.fill("payload", `["secret"]`)
		s.choose("Save and requeue")
	}, "was edited and requeued."},

	{"erase a tenant", func(s *session) {
		s.addDead("first", []byte("secret"))
		s.visit("erase")
		s.fill("tenant", "acme")
		s.choose("Start a dry run")
		s.fill("typed", "erase")
		s.choose("Erase")
	}, "was erased"},

	{"replay", func(s *session) {
		s.addDead("first", []byte("secret"))
		s.visit("inbox")
		s.tick("first")
		s.choose("Replay: selected")
	}, "1 of 1 message replayed."},

	{"requeue", func(s *session) {
		s.addUnpublishable("first")
		s.visit("outbox/1")
		s.choose("Requeue")
	}, "1 of 1 message requeued."},

	{"retry now", func(s *session) {
		s.addRetrying("first")
		s.visit("inbox?state=retrying")
		s.tick("first")
		s.choose("Retry now: selected")
	}, "1 of 1 message queued for retry."},

	{"give up", func(s *session) {
		s.addRetrying("first")
		s.visit("inbox?state=retrying")
		s.tick("first")
		s.choose("Give up: selected")
	}, "1 of 1 message marked as dead."},

	{"discard", func(s *session) {
		s.addDead("first", []byte("secret"))
		s.visit("inbox")
		s.choose("Discard: all matching")
		s.choose("Discard 1")
	}, "1 of 1 message discarded."},

	{"continue", func(s *session) {
		// The search of one request stops after 64 MiB.
		payload := bytes.Repeat([]byte("needle, "), 1<<17)
		for i := range 66 {
			s.addDead(fmt.Sprint("large-", i), payload)
		}
		s.visit("confirm?box=inbox&action=replay&all=1&payload=needle")
		s.choose("Replay")
		s.choose("Continue")
	}, "messages replayed."},
}

// Each run of an action writes an audit line, even if it changes nothing, so the log shows every repetition.
func TestE2_NeitherReloadNorBackRepeatsAnyAction(t *testing.T) {
	for _, action := range everyAction {
		t.Run(action.name, func(t *testing.T) {
			for _, first := range []string{"reload", "back"} {
				t.Run(first, func(t *testing.T) {
					inEverySession(t, uncachedBrowser, func(t *testing.T, s *session) {
						action.run(s)
						require.Contains(t, s.shown(), action.result)
						runs := s.log.Count("info", "action=")
						require.Positive(t, runs)
						s.requireSafeURLs()
						s.fits(action.name)

						if first == "back" {
							s.visit("failures")
							s.back()
						} else {
							s.reload()
						}
						s.requireNoResult(action.result)

						s.back()
						s.reload()

						require.Equal(t, runs, s.log.Count("info", "action="), s.log)
					})
				})
			}
		})
	}
}

// requireSafeURLs checks that the URL of a result page has no private input, and that its links stay in the console.
func (s *session) requireSafeURLs() {
	s.t.Helper()
	require.NotRegexp(s.t, "secret|acme", ask[string](s.person, `location.href`))

	for _, link := range ask[[]string](s.person, `[...document.querySelectorAll("a[href]")].map(a => a.href)`) {
		target, err := url.Parse(link)
		require.NoError(s.t, err)
		require.Regexp(s.t, `^/messages/(failures|find|erase|confirm|(inbox|outbox)(/\d+)?)?$`, target.Path)
	}
}

// requireNoResult checks the page that replaces a result page after a reload or Back.
func (s *session) requireNoResult(result string) {
	s.t.Helper()
	text := s.shown()
	require.NotContains(s.t, text, result)
	require.NotRegexp(s.t, "not found|Invalid", text)

	if s.hasScript {
		require.NotContains(s.t, text, "already submitted", "the browser had no form to send again")
	} else {
		require.Contains(s.t, text, "This form was already submitted.")
	}
}

func TestE2_ActionCanBeRepeatedOnPurpose(t *testing.T) {
	inEverySession(t, uncachedBrowser, func(t *testing.T, s *session) {
		for range 2 {
			s.visit("inbox/pause?name=billing")
			s.choose("Pause")
			require.Contains(t, s.shown(), "“billing” is paused.")

			s.choose("Back to the overview")
			s.choose("Resume")
			require.Contains(t, s.shown(), "“billing” was resumed.")
		}
	})
}

func TestE2_RejectedFormCanBeCorrected(t *testing.T) {
	inEverySession(t, uncachedBrowser, func(t *testing.T, s *session) {
		s.visit("inbox/pause?name=billing")
		s.fill("reason", "outage")
		s.fill("for", "soon")
		s.choose("Pause")

		s.fill("for", "1h 30m")
		s.choose("Pause")

		pauses, err := s.inbox.Pauses(t.Context())
		require.NoError(t, err)
		require.Len(t, pauses, 1)
		require.Equal(t, "outage", pauses[0].Reason)
		require.WithinDuration(t, pauses[0].Since.Add(90*time.Minute), pauses[0].Until, patience)
	})
}

// The back/forward cache restores a page with the ID of the form that the user has already submitted.
func TestE2_RestoredListRunsAnotherAction(t *testing.T) {
	inEverySession(t, browser, func(t *testing.T, s *session) {
		s.addDead("first", nil)
		s.addDead("second", nil)
		s.visit("inbox")
		s.tick("first")
		s.choose("Replay: selected")

		s.back()
		s.tick("second")
		s.choose("Replay: selected")

		require.Regexp(t, `1 of \d messages? replayed.`, s.shown())
	})
}
