package inboxstore_test

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// Accept stores a message in the caller's transaction, to be handled later. Accepting the same
// message again is not an error.
func ExampleStore_Accept() {
	work, closeDB := openExampleDB()
	defer closeDB()

	inbox := inboxstore.New(work)
	for range 2 {
		err := work.Do(context.Background(), func(ctx context.Context) error {
			results, err := inbox.Accept(ctx, inboxstore.Envelope{
				Consumer: "billing",
				Message:  message.NewMessage("order-1", []byte(`{"cents":100}`)),
			})
			if err != nil {
				return err
			}

			fmt.Println(results[0].Outcome)
			return nil
		})
		if err != nil {
			panic(err)
		}
	}
	// Output:
	// accepted
	// already accepted
}

// A webhook responds with 200 after the event is committed, and also when the event is a duplicate.
func ExampleWebhook() {
	work, closeDB := openExampleDB()
	defer closeDB()

	inbox := inboxstore.New(work)
	webhook, err := inboxstore.Webhook(inbox, inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		IDHeader:  "Webhook-Id",
		Verify: func(r *http.Request, _ []byte) error {
			if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer secret")) != 1 {
				return errors.New("invalid token")
			}
			return nil
		},
	})
	if err != nil {
		panic(err)
	}

	for _, token := range []string{"secret", "secret", "wrong"} {
		request := httptest.NewRequest(http.MethodPost, "/webhook", strings.NewReader(`{"paid":true}`))
		request.Header.Set("Webhook-Id", "event-1")
		request.Header.Set("Authorization", "Bearer "+token)
		response := httptest.NewRecorder()
		webhook.ServeHTTP(response, request)
		fmt.Println(response.Code)
	}

	stored, err := inbox.Stored(context.Background(), "billing")
	if err != nil {
		panic(err)
	}
	fmt.Println("stored:", stored.Accepted)
	// Output:
	// 200
	// 200
	// 401
	// stored: 1
}
