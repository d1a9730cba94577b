package router_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ofTenant returns a message whose metadata names a tenant.
func ofTenant(id, tenant string) *message.Message {
	msg := message.NewMessage(id, nil)
	msg.Metadata.Set("tenant", tenant)
	return msg
}

func tenantInMetadata(msg *message.Message) (tenant, key string) { return msg.Metadata["tenant"], "" }

// tenants returns the tenant of each envelope, by message ID.
func tenants(envelopes map[string]outboxstore.Envelope) map[string]string {
	byID := map[string]string{}
	for id, e := range envelopes {
		byID[id] = e.Tenant
	}
	return byID
}

// sendEveryWay adds messages to the outbox in every way that a handler can. It returns one more.
func (b *bench) sendEveryWay(msg *message.Message) ([]*message.Message, error) {
	ctx := msg.Context()
	create := func(kind string) *message.Message { return message.NewMessage(msg.UUID+" "+kind, nil) }

	published := create("published")
	published.SetContext(ctx)
	described := create("described")
	described.SetContext(ctx)

	// These two have a tenant or an idempotency key already, so they inherit nothing.
	own := create("own")
	outboxstore.SetIdempotencyKey(own, "own", "")
	keyed := create("keyed")
	outboxstore.SetIdempotencyKey(keyed, "", keyed.UUID)

	setKey := outboxstore.PublisherConfig{Describe: func(e *outboxstore.Envelope) { e.IdempotencyKey = e.Message.UUID }}
	return message.Messages{create("returned"), own, keyed}, errors.Join(
		b.outbox.Publisher().Publish("out", published),
		b.outbox.Publisher(setKey).Publish("out", described),
		b.cfg.UnitOfWork.Do(ctx, func(ctx context.Context) error { // a leased handler has no transaction
			_, err := b.outbox.Append(ctx, outboxstore.Envelope{Topic: "out", Message: create("appended")})
			return errors.Join(err, b.outbox.Stage(ctx, "out", create("staged")))
		}),
	)
}

// sentEveryWay returns the tenants of the output of sendEveryWay, given those of its input.
func sentEveryWay(incoming map[string]string) map[string]string {
	want := map[string]string{}
	for id, tenant := range incoming {
		for _, kind := range []string{"returned", "published", "appended", "staged"} {
			want[id+" "+kind] = tenant
		}
		want[id+" own"] = "own"
		want[id+" keyed"] = ""
		want[id+" described"] = ""
	}

	return want
}

func TestF5_OutgoingMessagesInheritTheTenant(t *testing.T) {
	type tenantKey struct{}

	inEachMode(t, func(t *testing.T, cfg router.SubscriberConfig) {
		b := newBench(t, withOuterMiddlewares)
		failed := false

		b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				msg.SetContext(context.WithValue(msg.Context(), tenantKey{}, msg.Metadata["tenant"]))
				return next(msg)
			}
		})

		cfg.Retry = router.Retry{Pauses: []time.Duration{time.Second}, Aside: router.On}
		cfg.IdempotencyKey = func(msg *message.Message) (tenant, key string) {
			tenant, _ = msg.Context().Value(tenantKey{}).(string)
			return tenant, "key " + msg.UUID
		}

		incoming := map[string]string{"a": "A", "b": "B", "retried": "R", "none": ""}
		queue := make(fake.Subscriber, len(incoming)) // delivers concurrently
		for id, tenant := range incoming {
			queue <- ofTenant(id, tenant)
		}

		subscriber := router.Configure(queue, cfg)
		b.AddHandler("h", "in", subscriber, "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "retried" && !failed {
				failed = true
				return nil, errPlanned
			}
			return b.sendEveryWay(msg)
		})

		accepted := acceptedBy("h", message.NewMessage("accepted", nil))
		accepted.Tenant = "C"
		incoming["accepted"] = "C"
		_, err := b.inbox.AcceptOwn(t.Context(), accepted)
		require.NoError(t, err)

		envelopes := b.outgoing(t)
		require.Equal(t, sentEveryWay(incoming), tenants(envelopes))

		// Another test can have set the global propagator.
		delete(envelopes["a returned"].Message.Metadata, "traceparent")
		require.Empty(t, envelopes["a returned"].Message.Metadata)
		require.Empty(t, envelopes["a returned"].IdempotencyKey)
	})
}

func TestF5_MiddlewaresWithoutTheRouterPassTheTenantOn(t *testing.T) {
	identity := middleware.InboxConfig{IdempotencyKey: tenantInMetadata}
	for name, build := range map[string]func(*bench) ([]message.HandlerMiddleware, error){
		"Chain": func(b *bench) ([]message.HandlerMiddleware, error) {
			return middleware.Chain(middleware.ChainConfig{InboxConfig: identity, Inbox: b.inbox, Outbox: b.outbox})
		},
		"Inbox": func(b *bench) ([]message.HandlerMiddleware, error) {
			work := middleware.UnitOfWork(b.cfg.UnitOfWork, middleware.UnitOfWorkConfig{})
			return []message.HandlerMiddleware{
				work,
				middleware.Inbox(b.inbox, identity),
				middleware.Outbox(b.outbox),
			}, nil
		},
		"Shared": func(b *bench) ([]message.HandlerMiddleware, error) {
			cfg := middleware.SharedConfig{Inbox: identity, Outbox: b.outbox}
			return []message.HandlerMiddleware{middleware.Shared(b.cfg.UnitOfWork, b.inbox, cfg)}, nil
		},
		"Leased": func(b *bench) ([]message.HandlerMiddleware, error) {
			cfg := middleware.LeasedConfig{Inbox: identity, Outbox: b.outbox}
			return []message.HandlerMiddleware{middleware.Leased(b.cfg.UnitOfWork, b.inbox, cfg)}, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				middlewares, err := build(b)
				require.NoError(t, err)
				plain, err := message.NewRouter(message.RouterConfig{}, nil)
				require.NoError(t, err)
				plain.AddMiddleware(middlewares...)

				queue := make(fake.Subscriber, 3)
				incoming := map[string]string{"a": "A", "b": "B", "none": ""}
				for id, tenant := range incoming {
					queue <- ofTenant(id, tenant)
				}
				plain.AddHandler("h", "in", queue, "out", b.broker, b.sendEveryWay)

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.NoError(t, plain.Run(ctx))

				rows, err := b.outbox.List(t.Context(), outboxstore.Filter{})
				require.NoError(t, err)

				got := map[string]string{}
				for _, row := range rows {
					got[row.Envelope.Message.UUID] = row.Envelope.Tenant
				}

				require.Equal(t, sentEveryWay(incoming), got)
			})
		})
	}
}

func TestF5_BatchDoesNotMixTenants(t *testing.T) {
	for name, c := range map[string]struct {
		second string // the tenant of the second message; the first has "A"
		common string // the tenant of the output that belongs to the whole batch
	}{
		"same tenant":    {second: "A", common: "A"},
		"another tenant": {second: "B"},
		"no tenant":      {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				queue := make(fake.Subscriber, 2)
				queue <- ofTenant("a", "A")
				queue <- ofTenant("b", c.second)

				handler := func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
					var returned, published message.Messages
					for _, msg := range messages {
						returned = append(returned, message.NewMessageWithContext(msg.Context(), msg.UUID, nil))
						published = append(published,
							message.NewMessageWithContext(msg.Context(), msg.UUID+" published", nil))
					}

					returned = append(returned, message.NewMessage("summary", nil))
					published = append(published, message.NewMessageWithContext(ctx, "summary published", nil),
						message.NewMessageWithContext(uowapi.Attach(context.Background(), ctx), "unrelated", nil))
					return returned, b.outbox.Publisher().Publish("out", published...)
				}
				subscriber := router.Configure(queue, router.SubscriberConfig{IdempotencyKey: tenantInMetadata})
				cfg := router.BatchConfig{MaxMessages: 2, Wait: time.Second, PublishTopic: "out"}
				b.AddBatchHandler("h", "in", subscriber, cfg, handler)

				require.Equal(t, map[string]string{
					"a": "A", "a published": "A",
					"b": c.second, "b published": c.second,
					"summary": c.common, "summary published": c.common,
					"unrelated": "",
				}, tenants(b.outgoing(t)))
			})
		})
	}
}

func TestF5_ErrorReplyInheritsTheTenant(t *testing.T) {
	for _, mode := range []router.Mode{router.Transactional, router.Leased} {
		t.Run(mode.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				command := ofTenant("command", "A")
				command.Metadata.Set("_watermill_requestreply_op_id", "1")

				subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{
					Mode:           mode,
					IdempotencyKey: tenantInMetadata,
				})
				b.AddConsumerHandler("h", "in", subscriber, func(msg *message.Message) error {
					reply := message.NewMessageWithContext(msg.Context(), "reply", nil)
					reply.Metadata.Set("_watermill_requestreply_has_error", "1")
					return b.outbox.Publisher().Publish("out", reply)
				})

				require.Equal(t, map[string]string{"reply": "A"}, tenants(b.outgoing(t, command)))
			})
		})
	}
}

func TestF5_DeadHookPassesTheTenantOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "rejected" {
					return nil, middleware.Permanent(errPlanned)
				}
				return next(msg)
			}
		})

		onDead := func(ctx context.Context, d inbox.Dead) error {
			return b.outbox.Publisher().Publish("out", message.NewMessageWithContext(ctx, d.MessageID, nil))
		}
		withKey := func(msg *message.Message) (tenant, key string) {
			tenant, _ = tenantInMetadata(msg)
			return tenant, msg.UUID // a rejected message whose key is empty runs no hook
		}
		cfg := router.SubscriberConfig{IdempotencyKey: withKey, OnDead: onDead}
		b.AddConsumerHandler("h", "in", router.Configure(b.subscriber(), cfg), func(*message.Message) error {
			return middleware.Permanent(errPlanned)
		})

		envelopes := b.outgoing(t, ofTenant("failed", "A"), ofTenant("rejected", "B"))

		require.Equal(t, map[string]string{"failed": "A", "rejected": "B"}, tenants(envelopes))
	})
}

func TestF5_MiddlewareMessageInheritsTheTenantAfterTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				_, err := next(msg)
				audit := outboxstore.Envelope{Topic: "out", Message: message.NewMessage(msg.UUID, nil)}
				_, auditErr := b.outbox.AppendOwn(msg.Context(), audit)
				return nil, errors.Join(err, auditErr)
			}
		})

		subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{IdempotencyKey: tenantInMetadata})
		b.AddConsumerHandler("h", "in", subscriber, doNothing)

		envelopes := b.outgoing(t, ofTenant("valid", "A"), ofTenant("invalid", "\x00"))

		require.Equal(t, map[string]string{"valid": "A", "invalid": ""}, tenants(envelopes))
	})
}

func TestF5_InheritingATenantChangesNeitherTheMessageNorItsDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		reused := message.NewMessage("reused", nil)
		subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{IdempotencyKey: tenantInMetadata})
		b.AddHandler("h", "in", subscriber, "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			out := message.NewMessage(msg.UUID, nil)
			outboxstore.SetIdempotencyKey(out, "", "once")
			return message.Messages{reused, out}, nil
		})

		envelopes := b.outgoing(t, ofTenant("a", "A"), ofTenant("b", "B"))
		require.Len(t, envelopes, 2)
		require.NotEmpty(t, envelopes["reused"].Tenant)
		require.Empty(t, outboxstore.FromMessage("out", reused).Tenant)
		require.Empty(t, reused.Metadata)
	})
}

func TestF5_MessageThatAHandlerAcceptsInheritsTheTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{Consumer: "other", MessageID: "replayed", Topic: "in"}))

		subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{IdempotencyKey: tenantInMetadata})
		b.AddConsumerHandler("h", "in", subscriber, func(msg *message.Message) error {
			dead, err := b.inbox.ListDead(msg.Context(), inboxstore.DeadFilter{})
			if err != nil {
				return err
			}

			// A replay has a separate transaction, which on SQLite cannot begin inside the handler's.
			replayErr := uow.AfterCommit(msg.Context(), func() {
				_, err := b.inbox.ReplayDead(msg.Context(), dead[0].Seq)
				assert.NoError(t, err)
			})

			keyed := acceptedBy("other", message.NewMessage("keyed", nil))
			keyed.IdempotencyKey = "key"
			_, err = b.inbox.Accept(msg.Context(), acceptedBy("other", message.NewMessage("job", nil)), keyed)
			return errors.Join(replayErr, err)
		})

		b.AddHandler("other", "in", make(fake.Subscriber), "out", nil,
			func(msg *message.Message) ([]*message.Message, error) {
				return message.Messages{message.NewMessage(msg.UUID, nil)}, nil
			})

		envelopes := b.outgoing(t, ofTenant("1", "A"))
		require.Equal(t, map[string]string{"job": "A", "keyed": "", "replayed": ""}, tenants(envelopes))

		result, err := b.inbox.Erase(t.Context(), inbox.Erasure{Tenant: "A", Consumer: "other"})
		require.NoError(t, err)
		require.Equal(t, 1, result.Messages)
	})
}
