//go:build extended

package control_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func pausedNames(t *testing.T, store pauser) (names []string) {
	t.Helper()
	list, err := store.Pauses(t.Context())
	require.NoError(t, err)
	for _, p := range list {
		names = append(names, p.Name)
	}
	return names
}

func TestF1_PausesAreStored(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		ctx := t.Context()
		for _, store := range []pauser{s.inbox, s.outbox} {
			require.Empty(t, pausedNames(t, store), "a consumer's pause must not pause a topic of the same name")
			for _, p := range []inbox.Pause{{Name: "billing", By: "Zoë", Reason: "provider outage"}, {Name: "Billing", Reason: strings.Repeat("é\x00", 500)}} {
				changed, err := store.Pause(ctx, p)
				require.NoError(t, err)
				require.True(t, changed)
			}

			changed, err := store.Pause(ctx, inbox.Pause{Name: "billing", Reason: "again"})
			require.NoError(t, err)
			require.False(t, changed)

			list, err := store.Pauses(ctx)
			require.NoError(t, err)
			require.Len(t, list, 2)
			require.LessOrEqual(t, len(list[0].Reason), inbox.MaxID)
			require.WithinDuration(t, time.Now(), list[1].Since, time.Hour)
			require.Equal(t, inbox.Pause{Name: "billing", By: "Zoë", Reason: "provider outage", Since: list[1].Since}, list[1])

			for _, wasPaused := range []bool{true, false} {
				changed, err = store.Resume(ctx, "Billing")
				require.NoError(t, err)
				require.Equal(t, wasPaused, changed)
			}

			require.Equal(t, []string{"billing"}, pausedNames(t, store))
		}
	})
}

func TestF1_PauseFollowsItsTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		for _, outcome := range []error{errors.New("roll back"), nil} {
			require.Empty(t, pausedNames(t, s.inbox))

			require.ErrorIs(t, s.work.Do(t.Context(), func(ctx context.Context) error {
				if _, err := s.inbox.Pause(ctx, inbox.Pause{Name: "billing"}); err != nil {
					return err
				}
				return outcome
			}), outcome)
		}

		require.Equal(t, []string{"billing"}, pausedNames(t, s.inbox))
	})
}

func TestF1_InvalidPauseIsRejected(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		for _, store := range []pauser{s.inbox, s.outbox} {
			_, err := store.Pause(t.Context(), inbox.Pause{})
			require.ErrorContains(t, err, "empty")
			_, err = store.Pause(t.Context(), inbox.Pause{Name: strings.Repeat("x", 256)})
			require.ErrorContains(t, err, "255")
			require.Empty(t, pausedNames(t, store))
		}
	})
}
