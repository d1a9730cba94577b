package console_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestE1_MessagePageLeadsWithStateErrorAndPayload(t *testing.T) {
	b := onSQLite(t)
	_, err := inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "m", Error: "no rate"})
	require.NoError(t, err)
	b.die(t, "billing", "m", "no rate")
	b.die(t, "mailing", "m", "no rate")
	b.die(t, "shipping", "m", "no address")

	page := b.get(t, "inbox/1", http.StatusOK)

	require.Regexp(t, `(?s)Dead in consumer billing.*no rate.*>Replay<.*class="payload".*in consumer shipping.*no address.*<h2>Details`, page)
	require.Equal(t, 1, strings.Count(page, "no rate"))
	require.NotRegexp(t, `[^"]\d{4}-\d\d-\d\dT`, page, "exact times appear only on demand")
}

func TestE5_EditFormOpensOnRequest(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "m", "no rate")

	page := b.get(t, "inbox/1", http.StatusOK)
	require.Contains(t, page, `<details id="edit" class="section">`)

	page = b.get(t, linkTo(page, "Edit …"), http.StatusOK)
	require.Contains(t, page, `<details id="edit" class="section" open>`)
}

func TestE2_MessageWithAnExpiredLeaseCanBeGivenUp(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.accept(t, "m", time.Time{})
		leaseFor := func(seconds string) {
			_, err := b.db.Exec("UPDATE inbox_stored SET state = 'leased', lease_owner = 'a', rejections = 1, last_error = 'no rate', " +
				"lease_token = '00000000-0000-0000-0000-000000000000', lease_until = " + b.inSeconds(seconds))
			require.NoError(t, err)
		}

		leaseFor("3600")
		require.NotContains(t, b.get(t, "inbox/1", http.StatusOK), "Give up")

		leaseFor("-3600")
		b.access.Discard = false
		require.NotContains(t, b.get(t, "inbox/1", http.StatusOK), "Give up")

		b.access.Discard = true
		page := b.get(t, "inbox/1", http.StatusOK)
		require.Contains(t, page, "but its lease expired")
		require.Contains(t, page, "Stop that process before you give up")
		require.Contains(t, page, `value="give-up">Give up<`)

		b.post(t, "change", http.StatusOK, "box", "inbox", "state", "running", "action", "give-up", "seq", "1")
		require.Equal(t, []string{"m"}, b.dead(t))
	})
}
