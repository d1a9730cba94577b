package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

func TestF8_RepublishWarnsAboutUnprocessedMessages(t *testing.T) {
	in := inboxInEveryState(t)
	out := outboxInEveryState(t)
	out.expect(t, "outbox republish --help", exitOK, "dead, discarded or retrying")
	out.expect(t, "outbox republish 6", exitUsage, "dead, discarded or retrying")
	out.expect(t, "outbox republish -y --since "+time.Now().Add(time.Hour).Format(time.RFC3339), exitUsage, "in the future")

	// Check the warning's advice.
	in.expect(t, "inbox cancel 5 -y", exitOK)
	in.expect(t, "find m5", exitOK, "a redelivery is skipped")
	in.expect(t, "inbox cancel 7 -y", exitFailed, "dead")
	out.expect(t, "erase --id m6 -y", exitOK)
	out.expect(t, "outbox republish 6 -y", exitFailed, "erased")
}

func TestConsumerFilterSuggestsTheServicePrefix(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "shop/billing", 1)
	for _, command := range []string{"stats", "failures", "inbox list", "inbox retry -y", "inbox give-up -y", "inbox replay -y"} {
		require.Contains(t, e.expect(t, command+" --consumer billing", exitOK).stderr, `Did you mean "shop/billing"?`, command)
		require.NotContains(t, e.expect(t, command+" --consumer shop/billing", exitOK).stderr, "WARNING", command)
	}
}

func TestRetryAndReplayMentionAPause(t *testing.T) {
	for _, command := range []string{"retry 5", "retry --all", "replay 7", "replay --all"} {
		e := inboxInEveryState(t)
		e.expect(t, "inbox pause billing -y", exitOK)
		require.NotContains(t, e.expect(t, "inbox "+command+" -y", exitOK, `"billing" is paused`).stderr, "5 seconds")
		e.deadInbox(t, "mailing", 1)
		e.expect(t, "inbox replay --consumer mailing -y", exitOK, "5 seconds")
	}
}

func TestRetryExplainsAttemptsAndSelection(t *testing.T) {
	e := outboxInEveryState(t)
	e.expect(t, "outbox retry 4", exitUsage, "uses an attempt")
	e.expect(t, "inbox retry --failed", exitUsage, "--failed only narrows a selection; add --all")
}

func TestGivenUpMessageIsNotDescribedAsBlocked(t *testing.T) {
	e := inboxInEveryState(t)
	e.expect(t, "inbox give-up 6 -y", exitOK)
	for _, command := range []string{"inbox list", "inbox show 6", "failures", "find m6"} {
		require.NotContains(t, e.expect(t, command, exitOK, msgstate.GivenUp).stdout, msgstate.NeverFailedText)
	}
	for _, group := range []string{msgstate.GivenUp, msgstate.NeverFailedText} {
		require.Equal(t, []string{"6"}, seqs(e.json(t, "inbox", "list", "--group", group)))
	}
}

func TestConnectionStringAdviceAndWhitespace(t *testing.T) {
	e := migrated(t)
	e.expect(t, "--help", exitOK, "dbname=")
	e.expect(t, "stats --dsn ftp://127.0.0.1", exitUsage, "dbname=")
	e.ok(t, "stats", "--dsn", " file://"+e["WATERMILL_INBOX_DSN"]+"\n")
}
