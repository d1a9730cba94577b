//go:build extended

package mysql_test

import (
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

func TestF1_PageShortensAPause(t *testing.T) {
	onEachPage(t, func(t *testing.T, p page) {
		p.post(t, "inbox/pause", url.Values{"name": {"billing"}, "for": {"2 days"}})
		before, err := p.inbox.Pauses(t.Context())
		require.NoError(t, err)

		p.post(t, "inbox/pause", url.Values{"name": {"billing"}, "version": {pauses.Version(before[0])}, "for": {"2 hours"}})

		after, err := p.inbox.Pauses(t.Context())
		require.NoError(t, err)
		require.Equal(t, before[0].Since, after[0].Since)
		require.WithinDuration(t, after[0].Since.Add(2*time.Hour), after[0].Until, time.Hour)
	})
}
