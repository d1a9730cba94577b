//go:build extended

package throttle

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// post sends a payment to a webhook of the throttled consumer, and runs the due messages.
func (p *shop) post(id, tenant, key string) {
	handler, err := inboxstore.Webhook(p.inbox, inboxstore.WebhookConfig{
		Consumers:     []string{consumer},
		ID:            func(*http.Request, []byte) (string, error) { return id, nil },
		Verify:        func(*http.Request, []byte) error { return nil },
		RefuseChanged: true,
		Describe: func(_ *http.Request, e *inboxstore.Envelope) {
			e.Tenant = tenant
			e.IdempotencyKey = key
		},
	})
	require.NoError(p.t, err)

	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequestWithContext(p.t.Context(), http.MethodPost, "/", strings.NewReader("posted")))
	require.Equal(p.t, http.StatusOK, response.Code)
	require.NoError(p.t, p.Advance(0))
}

// reservations returns the number of inbox rows that only reserve a key.
func (s *site) reservations() int {
	return s.count("inbox_messages WHERE message_id LIKE 'intake-key-%'")
}

func TestB18_WebhookDoesNotRepeatThePaymentOfAnIntake(t *testing.T) {
	inEachMode(t, func(t *testing.T, s *site, cfg router.SubscriberConfig) {
		p := newShop(s)
		p.intake("billing", cfg, setTenant)
		require.NoError(t, p.Deliver("billing", order("1", "a", "x"), order("2", "", "y")))

		p.post("1", "a", "x")
		p.post("original tenant", "a", "x")
		p.post("no tenant", "", "y")
		p.post("new tenant", "free", "y")
		p.post("unrelated", "free", "x")

		require.ElementsMatch(t, []string{"1", "2", "unrelated"}, s.started())
		require.Empty(t, p.Dead())
	})
}

func TestB18_IntakeDoesNotRepeatThePaymentOfAWebhook(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		p.intake("billing", router.SubscriberConfig{}, setTenant)
		p.post("original tenant", "a", "x")
		p.post("new tenant", "free", "y")

		require.NoError(t, p.Deliver("billing", order("1", "a", "x"), order("2", "", "y")))

		require.Equal(t, []string{"original tenant", "new tenant"}, s.started())
		require.Empty(t, p.Dead())
		require.Zero(t, s.reservations())
	})
}

func TestB18_DeathFreesTheReservedKeyUntilAReplay(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShopWithoutHook(s)
		p.intake("billing", router.SubscriberConfig{}, setTenant)
		p.fail(errDeclined, "billing", order("1", "", "x"), order("2", "", "y"))
		p.fail(errUnavailable, "billing", order("3", "", "z"))
		require.Equal(t, 1, p.giveUpAll())
		require.Zero(t, s.reservations())

		p.post("instead of 1", "free", "x")
		require.Equal(t, 2, p.replayAll(), "the webhook has taken the first key")
		p.post("duplicate of 2", "", "y")
		p.post("duplicate of 3", "free", "z")

		require.NoError(t, p.Advance(time.Minute))
		require.ElementsMatch(t, []string{"instead of 1", "2", "3"}, s.started())
		require.Equal(t, 4, s.reservations())
		require.Equal(t, 2, s.count("inbox_messages WHERE consumer = 'billing' AND state = 'p'"))
	})
}

func TestB18_ReservedKeyDoesNotBlockOtherIntakes(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		p.intake("capture", router.SubscriberConfig{}, setTenant)
		p.intake("payout", router.SubscriberConfig{}, setTenant)
		p.intake("plain", router.SubscriberConfig{}, nil)

		require.NoError(t, p.Deliver("capture", order("1", "", "x")))
		p.fail(errDeclined, "payout", order("2", "", "x"))
		require.NoError(t, p.Deliver("plain", order("3", "", "x")))
		p.post("duplicate of 1", "", "x")

		require.Equal(t, []string{"1", "3"}, s.started())
	})
}

func TestB18_ConflictOfAnIntakeReservesNoKey(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		p := newShop(s)
		p.intake("billing", router.SubscriberConfig{}, setTenant)
		p.post("1", "", "")

		require.NoError(t, p.Deliver("billing", order("1", "", "x")))
		require.Len(t, p.Dead(), 1)
		require.Zero(t, s.reservations())

		require.NoError(t, p.Deliver("billing", order("2", "", "x")))
		require.Equal(t, []string{"1", "2"}, s.started())
	})
}
