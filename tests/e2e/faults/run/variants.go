package main

import (
	"bytes"
	"io/fs"
	"maps"
	"slices"
	"testing/fstest"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/faults/mistakes"
)

// variant is a deliberate bug in the program. The zero value is the correct program.
type variant struct {
	inboxOff bool
	// byHand replaces the inbox handling of the billing consumer.
	byHand func(*inboxstore.Store, string, mistakes.Handle) message.NoPublishHandlerFunc
	// publishes makes the producer bypass the outbox and publish an order before the commit.
	publishes bool
	// noReceipt lets a process mark an accepted message as handled after losing its lease to another process.
	noReceipt bool
	// noOrderingKey lets tracking and intake, or the Kafka consumers, handle the messages of a key in parallel.
	noOrderingKey bool
	// forgetsRetries acks a failed message without storing it.
	forgetsRetries bool
	// unfenced lets labeling commit its output after another process has finished the message.
	unfenced bool
	// unthrottled makes the first consumer process handle payout without the throttle.
	unthrottled bool
	// forgetsSuccess makes the replay of a payment delete its stored success.
	forgetsSuccess bool
}

const (
	inboxOff         = "inbox-off"
	recordedBefore   = "recorded-before"
	recordedAfter    = "recorded-after"
	publishedBefore  = "published-before-commit"
	completedWithout = "completed-without-receipt"
	unordered        = "no-ordering-key"
	forgottenRetry   = "forgotten-retry"
	staleOutput      = "output-after-takeover"
	noThrottle       = "unthrottled-replica"
	forgottenSuccess = "forgotten-success"
)

// variants are the negative controls, by the name that -broken takes.
var variants = map[string]variant{
	"":               {},
	inboxOff:         {inboxOff: true},
	recordedBefore:   {byHand: mistakes.RecordedBefore},
	recordedAfter:    {byHand: mistakes.RecordedAfter},
	publishedBefore:  {publishes: true},
	completedWithout: {noReceipt: true},
	unordered:        {noOrderingKey: true},
	forgottenRetry:   {forgetsRetries: true},
	staleOutput:      {unfenced: true},
	noThrottle:       {unthrottled: true},
	forgottenSuccess: {forgetsSuccess: true},
}

// kafkaVariants are the variants that also apply to Kafka.
var kafkaVariants = []string{forgottenRetry, inboxOff, unordered}

func variantNames() []string { return slices.Sorted(maps.Keys(variants))[1:] }

// newRouter applies the variant to cfg.
func (s *stack) newRouter(cfg router.Config) (*router.Router, error) {
	if s.inboxOff {
		cfg.EnableInbox = router.Off
	}
	if s.forgetsRetries {
		cfg.Inbox = mistakes.Forgetful(s.inbox)
	}
	if s.unfenced {
		cfg.Inbox = mistakes.Unfenced{Store: s.inbox, Consumer: labeling}
	}

	return router.New(cfg, s.logger)
}

// breaks returns d, with the lease token check removed if v.noReceipt is set.
func (v variant) breaks(d dialect.Dialect) (dialect.Dialect, error) {
	if !v.noReceipt {
		return d, nil
	}

	files := fstest.MapFS{}
	err := fs.WalkDir(d.SQL, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(d.SQL, path)
		text = bytes.ReplaceAll(text, []byte("o.lease_token = g.lease_token AND o.state = 'leased'"), []byte("true"))
		text = bytes.ReplaceAll(text, []byte("-- name: mark_processed_one\n"), []byte("-- name: unused\n")) // so that mark_processed always runs
		files[path] = &fstest.MapFile{Data: text}
		return err
	})

	d.SQL = files
	return d, err
}
