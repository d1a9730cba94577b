//go:build extended

package retries_test

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// splitInMiddleware calls the handler for each part of a message, and continues after a failure.
func splitInMiddleware(next message.HandlerFunc) message.HandlerFunc {
	return func(m *message.Message) ([]*message.Message, error) {
		var failures []error
		for _, part := range split(m) {
			_, err := next(part)
			failures = append(failures, err)
		}
		return nil, errors.Join(failures...)
	}
}

func TestB12_MiddlewareThatChangesAnIDSeesNoSuccess(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		rename := func(next message.HandlerFunc) message.HandlerFunc {
			return func(m *message.Message) ([]*message.Message, error) {
				m.UUID = eventID(m)
				produced, err := next(m)
				assert.ErrorContains(t, err, "a message must keep its ID")
				return produced, err
			}
		}

		a.start(rename).send(msg("a", "event", "b"))
		require.Len(t, a.dead(), 1)
		require.Empty(t, a.effects.all())
		require.Zero(t, h.calls.Load())

		b := a.replayWithMessageID(eventID)
		b.send(msg("duplicate", "event", "b"))
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB12_MessagesThatOnlyAMiddlewareTellsApartAreBothDead(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.start(qualifyID).send(withPayload("1", "north"), withPayload("1", "south"), withPayload("1", "north"))
		require.Len(t, a.dead(), 2)
		require.Empty(t, a.effects.all())

		a.replayWithMessageID(qualifiedID)
		require.ElementsMatch(t, []string{"north", "south"}, a.finish())
	})
}

// The first message's new ID is the ID with which the second one arrives.
func TestB11_RowWithAChangedIDIsNotReplacedAfterARestart(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.start(idFromHeader).send(withPayload("7", "first", "event", "8"))
		a.stop()

		a.fail(a.start(before(a.failIfDown), idFromHeader), withPayload("8", "second", "event", "9"))
		a.retry()
		a.drain()
		require.Len(t, a.dead(), 2)

		a.replayWithMessageID(eventID)
		require.ElementsMatch(t, []string{"first", "second"}, a.finish())
	})
}

func TestB11_EmptyDeliveredID(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.start(idFromHeader).send(withPayload("", "p", "event", "a"))
		require.Len(t, a.dead(), 1)
		require.Empty(t, a.effects.all())

		b := a.replayWithMessageID(eventID)
		b.send(withPayload("", "p", "event", "a"))
		require.Equal(t, []string{"p"}, a.finish())
	})
}

func TestB7_ReplayOfAMessageThatAMiddlewareHasSplit(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		bundle := withPayload("bundle", "a b")
		a.start(splitInMiddleware).send(bundle, bundle)
		require.Len(t, a.dead(), 1)
		require.Empty(t, a.effects.all())

		a.handler = func(m *message.Message) error {
			var failures []error
			for _, part := range split(m) {
				failures = append(failures, a.commit(m, part.UUID))
			}
			return errors.Join(failures...)
		}

		b := a.replayWithMessageID(nil)
		b.send(bundle)
		require.Equal(t, []string{"a", "b"}, a.finish())
	})
}

// The first part has the message's own ID and commits, so that ID is processed although the second part has not run.
func TestB12_ProcessedPartDoesNotHideARejectedPart(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()

		a.start(splitInMiddleware).send(withPayload("a", "a b"))

		require.Len(t, a.dead(), 1)
		require.Zero(t, a.replay(), "a bulk replay would repeat the first part")
		require.Equal(t, []string{"a"}, a.finish())
		require.Zero(t, h.calls.Load())
	})
}
