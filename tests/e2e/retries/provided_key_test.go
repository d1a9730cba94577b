//go:build extended

package retries_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

type providedKey struct{}

// keyProviders are the ways in which a middleware provides the idempotency key from the metadata entry "key".
var keyProviders = map[string]struct {
	provide func(*message.Message)
	key     func(*message.Message) (tenant, key string)
}{
	"metadata": {
		provide: func(m *message.Message) { m.Metadata["decrypted"] = m.Metadata["key"] },
		key:     func(m *message.Message) (string, string) { return "", m.Metadata["decrypted"] },
	},
	"context": {
		provide: provideInContext,
		key: func(m *message.Message) (string, string) {
			key, _ := m.Context().Value(providedKey{}).(string)
			return "", key
		},
	},
	"tenant in the context": {
		provide: provideInContext,
		key: func(m *message.Message) (string, string) {
			tenant, _ := m.Context().Value(providedKey{}).(string)
			return tenant, m.Metadata["key"]
		},
	},
}

func provideInContext(m *message.Message) {
	m.SetContext(context.WithValue(m.Context(), providedKey{}, m.Metadata["key"]))
}

// rejectAround returns a middleware that calls provide. The metadata entry "reject" makes it fail before or after that.
func rejectAround(provide func(*message.Message)) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			if m.Metadata["reject"] == "before" {
				return nil, middleware.Permanent(errDown)
			}

			provide(m)
			if m.Metadata["reject"] == "after" {
				return nil, middleware.Permanent(errDown)
			}
			return next(m)
		}
	}
}

func TestB14_HookNeedsTheKeyThatAMiddlewareProvides(t *testing.T) {
	for name, source := range keyProviders {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				h := a.addHook()
				a.sub.IdempotencyKey = source.key
				a.start(rejectAround(source.provide)).send(msg("processed", "key", "k1"))
				a.stop()

				// A new process does not know yet that its middlewares change keys.
				b := a.start(rejectAround(source.provide))
				b.send(
					msg("early duplicate", "key", "k1", "reject", "before"),
					msg("late duplicate", "key", "k1", "reject", "after"),
					msg("rejected", "key", "k2", "reject", "after"),
					msg("rejected twin", "key", "k2", "reject", "after"),
				)
				a.declined.Store(true)
				b.send(msg("declined", "key", "k3"))

				require.Equal(t, []string{"rejected", "declined"}, h.commits.all())
				dead := a.dead()
				require.Len(t, dead, 5)
				require.Contains(t, dead[0].LastError, "before it had an idempotency key")
			})
		})
	}
}

func TestB14_KeyThatNeedsNoMiddlewareKeepsTheHook(t *testing.T) {
	for name, key := range map[string]func(*message.Message) (string, string){
		"no key function":  nil,
		"key in a message": func(m *message.Message) (string, string) { return "", m.Metadata["key"] },
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				h := a.addHook()
				a.sub.IdempotencyKey = key

				a.start(rejectAround(func(*message.Message) {})).send(msg("a", "key", "k1", "reject", "before"))

				require.Equal(t, []string{"a"}, h.commits.all())
			})
		})
	}
}

func decryptedKeyWithTenant(m *message.Message) (tenant, key string) {
	return m.Metadata["tenant"], m.Metadata["decrypted"]
}

func provideKey(m *message.Message)    { m.Metadata["decrypted"] = m.Metadata["key"] }
func provideTenant(m *message.Message) { m.Metadata["tenant"] = m.Metadata["token"] }

// providing returns a middleware that calls provide, and never fails.
func providing(provide func(*message.Message)) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			provide(m)
			return next(m)
		}
	}
}

func TestB14_HookNeedsTheTenantThatAMiddlewareProvides(t *testing.T) {
	t.Run("an earlier middleware has provided the key", func(t *testing.T) {
		onSQL(t, func(t *testing.T, a *app) {
			h := a.addHook()
			a.sub.IdempotencyKey = decryptedKeyWithTenant

			a.start(providing(provideKey), rejectAround(provideTenant)).send(
				msg("processed", "key", "k1", "token", "acme"),
				msg("duplicate", "key", "k1", "token", "acme", "reject", "before"),
				msg("rejected", "key", "k2", "token", "acme", "reject", "after"),
			)

			require.Equal(t, []string{"rejected"}, h.commits.all())
			require.Len(t, a.dead(), 2)
		})
	})

	t.Run("first message of a new process", func(t *testing.T) {
		onSQL(t, func(t *testing.T, a *app) {
			h := a.addHook()
			a.sub.IdempotencyKey = decryptedKeyWithTenant
			a.start(rejectAround(provideTenant)).send(msg("processed", "decrypted", "k1", "token", "acme"))
			a.stop()

			a.start(rejectAround(provideTenant)).send(msg("duplicate", "decrypted", "k1", "token", "acme", "reject", "before"))

			require.Empty(t, h.commits.all())
			require.Len(t, a.dead(), 1)
		})
	})

	t.Run("the original has run the hook", func(t *testing.T) {
		onSQL(t, func(t *testing.T, a *app) {
			h := a.addHook()
			a.sub.IdempotencyKey = decryptedKeyWithTenant
			a.declined.Store(true)
			a.start(rejectAround(provideTenant)).send(msg("declined", "decrypted", "k1", "token", "acme"))
			a.stop()

			a.start(rejectAround(provideTenant)).send(msg("duplicate", "decrypted", "k1", "token", "acme", "reject", "before"))

			require.Equal(t, []string{"declined"}, h.commits.all())
		})
	})
}

func TestB14_ConsumerWithoutTenantsKeepsTheHook(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.sub.IdempotencyKey = decryptedKeyWithTenant
		a.start(rejectAround(provideTenant)).send(msg("processed", "decrypted", "k1"))
		a.stop()

		a.start(rejectAround(provideTenant)).send(
			msg("duplicate", "decrypted", "k1", "reject", "before"),
			msg("rejected", "decrypted", "k2", "reject", "before"),
		)

		require.Equal(t, []string{"rejected"}, h.commits.all())
	})
}
