//go:build extended

package lifecycle_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// intakeAccess is what an intake's handler does in its transaction, besides calling the intake.
// Its write is called a debit, as in "Other effects of an intake's handler" in docs/throttling.md.
type intakeAccess string

const (
	noAccess         intakeAccess = ""
	readsInDescribe  intakeAccess = "reads in describe"
	readsBefore      intakeAccess = "reads before the intake"
	writesBefore     intakeAccess = "writes before the intake"
	writesAfter      intakeAccess = "writes after the intake"
	writesInDescribe intakeAccess = "writes in describe"
)

func (a intakeAccess) writes() bool {
	return a == writesBefore || a == writesAfter || a == writesInDescribe
}

// Random sequences rarely send a message again after each kind of death, and the default run has only a few.
func TestThrottleIntakeMatchesModelWithOtherEffects(t *testing.T) {
	t.Parallel()

	send := func(source, id string) intakeStep {
		content := commandContent{payload: "{}"}
		return intakeStep{name: "deliver", command: command{source: source, id: id, key: "k", commandContent: content}}
	}

	var (
		original = send(capture, "1")
		sameKey  = send(capture, "2")
		fanOut   = send(payout, "1")
		fail     = intakeStep{name: "run", result: runFails}
		decline  = intakeStep{name: "run", result: runPermanent}
	)

	steps := []intakeStep{
		original, fanOut, decline, sameKey, original, fanOut,
		{name: "replay"}, fail, {name: "give up"}, sameKey,
		{name: "edit"}, decline, original,
		{name: "discard"}, original, sameKey,
	}

	db := newDatabase(newThrottleDatabase(t, "sqlite"))
	for _, cfg := range []intakeConfig{
		{Access: readsInDescribe, Intake: "transactional"},
		{Access: readsBefore, Intake: "shared", DeadLetterTopic: true},
		{Access: writesBefore, Intake: "transactional", DeadLetterTopic: true},
		{Access: writesAfter, Intake: "shared"},
		{Access: writesInDescribe, Intake: "transactional", SetsTenant: true},
	} {
		t.Run(string(cfg.Access), func(t *testing.T) {
			require.NoError(t, runIntakes(t.Context(), db, cfg, coverage{}, steps...))
		})
	}
}

// intakeHandler returns an intake, wrapped in the configured access.
func (s *intakeSystem) intakeHandler() message.NoPublishHandlerFunc {
	intake := throttle.Intake(s.db.inbox, throttledConsumer, s.describe)

	return func(msg *message.Message) error {
		if s.cfg.Access == readsBefore {
			if err := readEffects(msg.Context()); err != nil {
				return err
			}
		}

		if s.cfg.Access == writesBefore {
			if err := s.debit(msg); err != nil {
				return err
			}
		}

		if err := intake(msg); err != nil {
			return err
		}

		if s.cfg.Access == writesAfter {
			return s.debit(msg)
		}
		return nil
	}
}

// accessInDescribe must run before describe prefixes the ID of msg, because a debit names the intake's ID.
func (s *intakeSystem) accessInDescribe(msg *message.Message) error {
	switch s.cfg.Access {
	case readsInDescribe:
		return readEffects(msg.Context())
	case writesInDescribe:
		return s.debit(msg)
	default:
		return nil
	}
}

func readEffects(ctx context.Context) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}

	var count int
	return tx.QueryRowContext(ctx, "SELECT count(*) FROM effects").Scan(&count)
}

func (s *intakeSystem) debit(msg *message.Message) error {
	ctx := msg.Context()
	intake := message.HandlerNameFromCtx(ctx)
	return s.write(ctx, "debit "+formatDebit(intake, msg.UUID, msg.Metadata["key"]))
}

const debitFormat = "%q %q %q" // the intake, the ID and the key

func formatDebit(intake, id, key string) string {
	return fmt.Sprintf(debitFormat, intake, id, key)
}

// checkDebitsCommitOnce checks that no two committed debits of an intake share an ID or a key.
// It does not consult the model, so it also holds if the model and the library make the same mistake.
func checkDebitsCommitOnce(debits []string) error {
	var debited []commandName
	for _, debit := range debits {
		var intake, id, key string
		if _, err := fmt.Sscanf(debit, debitFormat, &intake, &id, &key); err != nil {
			return fmt.Errorf("parse the debit %s: %w", debit, err)
		}

		for _, name := range commandNames(intake, id, key) {
			if slices.Contains(debited, name) {
				return fmt.Errorf("at most once: two debits have committed for %+v", name)
			}
			debited = append(debited, name)
		}
	}

	return nil
}
