//go:build extended

package middlewares_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	handlerTime = 10 * time.Millisecond // a commit is later than any success before its handler
	timeout     = 3 * time.Second
	lifetime    = 2 * time.Second // of an expiring message
)

var (
	errDeclined = errors.New("declined")
	errProvider = errors.New("the provider is unavailable")
	errAudit    = errors.New("the audit service has rejected the entry")
)

// application has the handler, the dead hook and the services that they call. Its state survives restarts.
type application struct {
	config
	*recorder
	blobs     sync.Map     // payloads by name
	failure   atomic.Value // see step.failure; empty while the provider is up
	recovered atomic.Bool  // no order is declined or unauditable any more
}

// newMessage returns a message of an order. Two tenants use each order key.
func (a *application) newMessage(id string, order int, quirk string) *message.Message {
	tenant := "tenant-" + strconv.Itoa(order%2)
	key := "order-" + strconv.Itoa(order/2)
	msg := message.NewMessage(id, []byte(tenant+" "+key))
	msg.Metadata = message.Metadata{"order": strconv.Itoa(order), "id": id, "tenant": tenant, "key": key, "quirk": quirk}

	if a.has("claim check") {
		a.blobs.Store(id, msg.Payload)
		msg.Payload = []byte("blob-" + id)
	}

	return msg
}

type tenantKey struct{}

func (a *application) idempotencyKey() func(*message.Message) (tenant, key string) {
	return map[string]func(*message.Message) (string, string){
		"headers": func(msg *message.Message) (string, string) { return msg.Metadata["tenant"], msg.Metadata["key"] },
		"context": func(msg *message.Message) (string, string) {
			tenant, _ := msg.Context().Value(tenantKey{}).(string)
			return tenant, msg.Metadata["key"]
		},
		"payload": func(msg *message.Message) (string, string) {
			if tenant, key, loaded := strings.Cut(string(msg.Payload), " "); loaded {
				return tenant, key
			}
			return "", ""
		},
	}[a.Key]
}

func (a *application) handle(msg *message.Message) error {
	ctx := msg.Context()
	a.record(started, msg.Metadata, "")
	a.runOf(msg).handlerStarted = true

	tenant, _ := ctx.Value(tenantKey{}).(string)
	if string(msg.Payload) != msg.Metadata["tenant"]+" "+msg.Metadata["key"] || (a.has("tenant") && tenant != msg.Metadata["tenant"]) {
		a.record(wrongInput, msg.Metadata, fmt.Sprintf("payload %q, tenant %q", msg.Payload, tenant))
	}

	if err := a.callProvider(ctx); err != nil {
		return err
	}

	if a.hasQuirk(msg, "declined") {
		return errDeclined
	}

	return uow.AfterCommit(ctx, func() { a.record(charged, msg.Metadata, "") })
}

func (a *application) callProvider(ctx context.Context) error {
	time.Sleep(handlerTime)

	switch failure, _ := a.failure.Load().(string); failure {
	case "":
		return nil
	case "panic":
		panic(errProvider)
	case "hang":
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(timeout + time.Second):
		}
	}

	return errProvider
}

func (a *application) hasQuirk(msg *message.Message, quirk string) bool {
	return msg.Metadata["quirk"] == quirk && !a.recovered.Load()
}

func (a *application) refund(ctx context.Context, dead inbox.Dead) error {
	return uow.AfterCommit(ctx, func() { a.record(refunded, dead.Metadata, dead.Error) })
}
