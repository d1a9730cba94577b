//go:build matrix

package providers

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"hash"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cloudevents/sdk-go/v2/binding"
	cloudevent "github.com/cloudevents/sdk-go/v2/event"
	cloudhttp "github.com/cloudevents/sdk-go/v2/protocol/http"
	"github.com/sendgrid/sendgrid-go/helpers/eventwebhook"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/stripe/stripe-go/v87/webhook"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// sign returns the HMAC of text with the tests' secret.
func sign(algorithm func() hash.Hash, text string) []byte {
	mac := hmac.New(algorithm, []byte(secret))
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func TestStripe(t *testing.T) {
	e := newEndpoint(t, stripeConfig(secret))
	body := `{"id": "evt_1", "data": {"object": {"id": "pi_1", "amount": 1130}}}`
	signed := webhook.GenerateTestSignedPayload(&webhook.UnsignedPayload{Payload: []byte(body), Secret: secret})

	e.requireStoredOnce(event{id: "evt_1", payload: body}, headers{"Stripe-Signature": signed.Header})
}

func TestGitHub(t *testing.T) {
	for _, test := range []struct{ name, contentType, body string }{
		{name: "JSON", contentType: "application/json", body: `{"number":1130}`},
		{name: "form", contentType: "application/x-www-form-urlencoded", body: "payload=%7B%22number%22%3A1130%7D"},
		{name: "25 MB", contentType: "application/json", body: `{"number":1130,"text":"` + strings.Repeat("x", 25_000_000) + `"}`},
	} {
		t.Run(test.name, func(t *testing.T) {
			e := newEndpoint(t, gitHubConfig(secret), inboxstore.MaxPayload(25<<20))

			e.requireStoredOnce(event{id: "delivery-1", payload: test.body, metadata: map[string]string{"event": "push"}}, headers{
				"Content-Type":        test.contentType,
				"X-GitHub-Delivery":   "delivery-1",
				"X-GitHub-Event":      "push",
				"X-Hub-Signature-256": fmt.Sprintf("sha256=%x", sign(sha256.New, test.body)),
			})
		})
	}
}

func TestLargeEventsNeedARaisedMaxPayload(t *testing.T) {
	e := newEndpoint(t, stripeConfig(secret))

	for _, config := range []inboxstore.WebhookConfig{gitHubConfig(secret), shopifyConfig(secret)} {
		err := mount(http.NewServeMux(), "/", "billing", config, e.inbox, nil)

		assert.ErrorContains(t, err, fmt.Sprintf("pass inboxstore.MaxPayload(%d)", config.MaxBody))
	}
}

func TestStandardWebhooks(t *testing.T) {
	sdk, err := standardwebhooks.NewWebhook("whsec_" + base64.StdEncoding.EncodeToString([]byte(secret)))
	require.NoError(t, err)
	e := newEndpoint(t, standardWebhooksConfig(sdk))

	body := `{"type":"invoice.paid","data":{"amount":1130}}`
	now := time.Now()
	signature, err := sdk.Sign("msg_1", now, []byte(body))
	require.NoError(t, err)

	e.requireStoredOnce(event{id: "msg_1", payload: body}, headers{
		"webhook-id":        "msg_1",
		"webhook-timestamp": strconv.FormatInt(now.Unix(), 10),
		"webhook-signature": signature,
	})
}

func TestShopify(t *testing.T) {
	e := newEndpoint(t, shopifyConfig(secret), inboxstore.MaxPayload(5<<20))
	body := `{"id":1130,"note":"` + strings.Repeat("x", 2<<20) + `"}`
	metadata := map[string]string{"topic": "orders/paid", "shop": "shop.example"}

	e.requireStoredOnce(event{id: "delivery-1", payload: body, metadata: metadata}, headers{
		"X-Shopify-Webhook-Id":  "delivery-1",
		"X-Shopify-Topic":       "orders/paid",
		"X-Shopify-Shop-Domain": "shop.example",
		"X-Shopify-Hmac-Sha256": base64.StdEncoding.EncodeToString(sign(sha256.New, body)),
	})
}

func TestSlack(t *testing.T) {
	signed := func(body string) headers {
		timestamp := strconv.FormatInt(time.Now().Unix(), 10)
		return headers{
			"X-Slack-Request-Timestamp": timestamp,
			"X-Slack-Signature":         fmt.Sprintf("v0=%x", sign(sha256.New, "v0:"+timestamp+":"+body)),
		}
	}

	t.Run("event", func(t *testing.T) {
		e := newEndpoint(t, slackConfig(secret))
		body := `{"type":"event_callback","event_id":"Ev1","event_time":1130}`

		got := e.requireStoredOnce(event{id: "Ev1", payload: body}, signed(body))

		assert.Empty(t, got.body)
	})

	t.Run("rate limit notice", func(t *testing.T) {
		e := newEndpoint(t, slackConfig(secret))
		body := `{"type":"app_rate_limited","team_id":"T1","minute_rate_limited":1130}`
		e.requireStoredOnce(event{id: "app_rate_limited:T1:1130", payload: body}, signed(body))

		for _, other := range []string{strings.Replace(body, "T1", "T2", 1), strings.Replace(body, "1130", "1190", 1)} {
			require.Equal(t, http.StatusOK, e.post(other, signed(other)).status)
		}

		assert.Len(t, e.stored(), 3)
	})

	t.Run("challenge", func(t *testing.T) {
		e := newEndpoint(t, slackConfig(secret))
		body := `{"type":"url_verification","challenge":"echo-this"}`

		forged := e.post(body, signed("another body"))
		assert.Equal(t, http.StatusUnauthorized, forged.status)
		assert.NotContains(t, forged.body, "echo-this")

		assert.Equal(t, response{status: http.StatusOK, contentType: "text/plain", body: "echo-this"}, e.post(body, signed(body)))
		assert.Empty(t, e.stored())
	})
}

func TestTwilio(t *testing.T) {
	const signedURL = "https://shop.example/sms?shop=1" // only signed, never requested

	for _, test := range []struct{ name, publicURL string }{
		{name: "default", publicURL: signedURL},
		{name: "with a retry policy", publicURL: signedURL + "#rc=3&rp=all"},
	} {
		t.Run(test.name, func(t *testing.T) {
			e := newEndpoint(t, twilioConfig(secret, test.publicURL))

			// Twilio signs the URL and the sorted fields of the form.
			body := "MessageSid=SM1&Body=order+1130"
			signature := sign(sha1.New, signedURL+"Body"+"order 1130"+"MessageSid"+"SM1")

			got := e.requireStoredOnce(event{id: "SM1", payload: body}, headers{
				"Content-Type":       "application/x-www-form-urlencoded",
				"X-Twilio-Signature": base64.StdEncoding.EncodeToString(signature),
			})

			assert.Equal(t, response{status: http.StatusOK, contentType: "text/xml", body: "<Response></Response>"}, got)
		})
	}
}

// newSendGrid returns an endpoint for SendGrid, and a function that signs a body for it.
func newSendGrid(t testing.TB) (e endpoint, signed func(body string) headers) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)

	return newEndpoint(t, sendGridConfig(&key.PublicKey)), func(body string) headers {
		const timestamp = "1700000000"
		digest := sha256.Sum256([]byte(timestamp + body))
		signature, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
		require.NoError(t, err)

		return headers{
			eventwebhook.TimestampHTTPHeader:    timestamp,
			eventwebhook.VerificationHTTPHeader: base64.StdEncoding.EncodeToString(signature),
		}
	}
}

func TestSendGrid(t *testing.T) {
	e, signed := newSendGrid(t)

	const (
		opened    = `{"sg_event_id":"e1","event":"open"}`
		clicked   = `{"sg_event_id":"e2","event":"click"}`
		withoutID = `{"event":"processed"}`
	)
	first := "[" + opened + "," + withoutID + "]\r\n"
	overlapping := "[" + clicked + "," + withoutID + "," + opened + "]\r\n"

	require.Equal(t, http.StatusUnauthorized, e.post(overlapping, signed(first)).status)
	require.Equal(t, http.StatusOK, e.post(first, signed(first)).status)
	require.Equal(t, http.StatusOK, e.post(overlapping, signed(overlapping)).status)

	assert.Equal(t, []event{
		{id: "e1", payload: opened},
		{id: fmt.Sprintf("%x", sha256.Sum256([]byte(withoutID))), payload: withoutID},
		{id: "e2", payload: clicked},
	}, e.stored())
}

// The key, the signed fields and the signature are Adyen's public example, which the tests of its Ruby library use.
func TestAdyen(t *testing.T) {
	key, err := hex.DecodeString("44782DEF547AAA06C910C43932B1EB0C71FC68D9D0C057550C48EC2ACF6BA056")
	require.NoError(t, err)

	const item = `{"NotificationRequestItem": {
		"additionalData": {"hmacSignature": "coqCmt/IZ4E3CzPvMY8zTjQVL5hYJUiBRg8UU+iCWo0="},
		"amount": {"value": 1130, "currency": "EUR"},
		"pspReference": "7914073381342284",
		"merchantAccountCode": "TestMerchant",
		"merchantReference": "TestPayment-1407325143704",
		"eventCode": "AUTHORISATION",
		"success": "true"
	}}`

	t.Run("one item", func(t *testing.T) {
		e := newEndpoint(t, adyenConfig(key))
		body := `{"live": "false", "notificationItems": [` + item + `]}`

		got := e.requireStoredOnce(event{id: "TestMerchant:AUTHORISATION:7914073381342284::true", payload: body}, nil)

		assert.Equal(t, "[accepted]", got.body)
	})

	t.Run("an unsigned item after a signed one", func(t *testing.T) {
		e := newEndpoint(t, adyenConfig(key))
		body := `{"notificationItems": [` + item + `, {"NotificationRequestItem": {"eventCode": "REFUND"}}]}`

		assert.Equal(t, http.StatusUnauthorized, e.post(body, nil).status)
		assert.Empty(t, e.stored())
	})
}

// sendCloudEvent sends the event with the given id as the SDK encodes it, and returns the response's status.
func sendCloudEvent(e endpoint, id string, mode binding.Encoding, token string) int {
	refund := cloudevent.New()
	refund.SetID(id)
	refund.SetSource("/shop")
	refund.SetType("order.refunded")
	require.NoError(e.t, refund.SetData("application/json", map[string]int{"cents": 1130}))

	ctx := binding.WithPreferredEventEncoding(e.t.Context(), mode)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, e.server.URL, nil)
	require.NoError(e.t, err)
	require.NoError(e.t, cloudhttp.WriteRequest(ctx, binding.ToMessage(&refund), request))
	request.Header.Set("Authorization", "Bearer "+token)

	return e.send(request).status
}

func TestCloudEvents(t *testing.T) {
	t.Run("binary mode", func(t *testing.T) {
		e := newEndpoint(t, cloudEventsConfig(secret))

		require.Equal(t, http.StatusUnauthorized, sendCloudEvent(e, "16", binding.EncodingBinary, "wrong"))
		require.Equal(t, http.StatusAccepted, sendCloudEvent(e, "17", binding.EncodingBinary, secret))

		attributes := map[string]string{"ce-id": "17", "ce-source": "/shop", "ce-specversion": "1.0", "ce-type": "order.refunded"}
		assert.Equal(t, []event{{id: "/shop 17", payload: `{"cents":1130}`, metadata: attributes}}, e.stored())
	})

	t.Run("structured mode", func(t *testing.T) {
		e := newEndpoint(t, cloudEventsConfig(secret))

		require.Equal(t, http.StatusAccepted, sendCloudEvent(e, "17", binding.EncodingStructured, secret))

		stored := e.stored()
		require.Len(t, stored, 1)
		assert.Equal(t, "/shop 17", stored[0].id)
		assert.Contains(t, stored[0].payload, `"type":"order.refunded"`)
	})

	// The SDK does not percent-encode headers, so decoding them would change this ID.
	t.Run("one event in both modes", func(t *testing.T) {
		e := newEndpoint(t, cloudEventsConfig(secret))

		require.Equal(t, http.StatusAccepted, sendCloudEvent(e, "17%20€", binding.EncodingBinary, secret))
		require.Equal(t, http.StatusAccepted, sendCloudEvent(e, "17%20€", binding.EncodingStructured, secret))

		assert.Len(t, e.stored(), 1)
	})
}

func TestCloudEventsToken(t *testing.T) {
	for _, test := range []struct {
		name, token, authorization, query string
		status                            int
	}{
		{name: "header", token: secret, authorization: "Bearer " + secret, status: 202},
		{name: "query", token: secret, query: "?shop=1&access_token=" + secret, status: 202},
		{name: "wrong query", token: secret, query: "?access_token=wrong", status: 401},
		{name: "header without its scheme", token: secret, authorization: secret, status: 401},
		{name: "none", token: secret, status: 401},
		{name: "none, and none configured", status: 401},
	} {
		t.Run(test.name, func(t *testing.T) {
			e := newEndpoint(t, cloudEventsConfig(test.token))
			body := strings.NewReader(`{"specversion":"1.0","id":"17","source":"/shop"}`)
			request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, e.server.URL+"/"+test.query, body)
			require.NoError(t, err)
			request.Header.Set("Content-Type", "application/cloudevents+json")
			request.Header.Set("Authorization", test.authorization)

			got := e.send(request)

			require.Equal(t, test.status, got.status)
			if test.status == http.StatusAccepted {
				assert.Empty(t, got.body)
				assert.Len(t, e.stored(), 1)
			} else {
				assert.Empty(t, e.stored())
			}
		})
	}
}

// Each provider whose code checks the time of a signature accepts a recent one, and rejects an old one.
func TestOldSignaturesAreRejected(t *testing.T) {
	const body = `{"id":"e1","event_id":"e1"}`
	sdk, err := standardwebhooks.NewWebhookRaw([]byte(secret))
	require.NoError(t, err)

	for _, test := range []struct {
		name     string
		config   inboxstore.WebhookConfig
		signedAt func(timestamp string) headers
	}{
		{
			name:   "Stripe",
			config: stripeConfig(secret),
			signedAt: func(timestamp string) headers {
				return headers{"Stripe-Signature": fmt.Sprintf("t=%s,v1=%x", timestamp, sign(sha256.New, timestamp+"."+body))}
			},
		},
		{
			name:   "Standard Webhooks",
			config: standardWebhooksConfig(sdk),
			signedAt: func(timestamp string) headers {
				signature := base64.StdEncoding.EncodeToString(sign(sha256.New, "e1."+timestamp+"."+body))
				return headers{"webhook-id": "e1", "webhook-timestamp": timestamp, "webhook-signature": "v1," + signature}
			},
		},
		{
			name:   "Slack",
			config: slackConfig(secret),
			signedAt: func(timestamp string) headers {
				signature := fmt.Sprintf("v0=%x", sign(sha256.New, "v0:"+timestamp+":"+body))
				return headers{"X-Slack-Request-Timestamp": timestamp, "X-Slack-Signature": signature}
			},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			e := newEndpoint(t, test.config)
			old := strconv.FormatInt(time.Now().Add(-6*time.Minute).Unix(), 10)
			recent := strconv.FormatInt(time.Now().Unix(), 10)

			assert.Equal(t, http.StatusUnauthorized, e.post(body, test.signedAt(old)).status)
			assert.Equal(t, http.StatusOK, e.post(body, test.signedAt(recent)).status)
		})
	}
}
