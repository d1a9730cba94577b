package providers

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

type adyenItem struct {
	PspReference, OriginalReference        string
	MerchantAccountCode, MerchantReference string
	EventCode, Success                     string
	Amount                                 struct {
		Value    int64
		Currency string
	}
	AdditionalData struct{ HmacSignature []byte } // json decodes the base64
}

func parseAdyen(body []byte) (adyenItem, error) {
	var request struct {
		NotificationItems []struct{ NotificationRequestItem adyenItem }
	}
	if err := json.Unmarshal(body, &request); err != nil {
		return adyenItem{}, err
	}
	if len(request.NotificationItems) != 1 {
		return adyenItem{}, errors.New("expected one item")
	}
	return request.NotificationItems[0].NotificationRequestItem, nil
}

// Decode the key with hex.DecodeString(hmacKey).
func adyenConfig(key []byte) inboxstore.WebhookConfig {
	return inboxstore.WebhookConfig{
		Verify: func(_ *http.Request, body []byte) error {
			item, err := parseAdyen(body)
			if err != nil {
				return err
			}

			mac := hmac.New(sha256.New, key)
			_, _ = fmt.Fprintf(mac, "%s:%s:%s:%s:%d:%s:%s:%s",
				item.PspReference, item.OriginalReference, item.MerchantAccountCode, item.MerchantReference,
				item.Amount.Value, item.Amount.Currency, item.EventCode, item.Success)
			if !hmac.Equal(item.AdditionalData.HmacSignature, mac.Sum(nil)) {
				return errors.New("invalid signature")
			}
			return nil
		},
		ID: func(_ *http.Request, body []byte) (string, error) {
			item, err := parseAdyen(body)
			fields := []string{item.MerchantAccountCode, item.EventCode, item.PspReference, item.OriginalReference, item.Success}
			return strings.Join(fields, ":"), err
		},
		Describe: func(_ *http.Request, e *inboxstore.Envelope) {
			e.IdempotencyKey = e.Message.UUID // a resend can have another eventDate
		},
		Respond: func(w http.ResponseWriter, _ *http.Request, _ []byte) {
			_, _ = io.WriteString(w, "[accepted]") // older webhook configurations require this body
		},
	}
}
