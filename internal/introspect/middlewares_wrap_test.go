package introspect_test

import (
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

func TestA21_ErrorDrivenMiddlewaresAreWrappedOnce(t *testing.T) {
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	poisonQueue, err := middleware.PoisonQueue(broker, "poison")
	require.NoError(t, err)

	r := message.NewDefaultRouter(nil)
	r.AddMiddleware(poisonQueue, middleware.Recoverer, middleware.NewCircuitBreaker(gobreaker.Settings{}).Middleware)
	r.AddConsumerHandler("billing", "orders", broker, nil).AddMiddleware((&middleware.Retry{}).Middleware)
	r.AddConsumerHandler("mailing", "orders", broker, nil).AddMiddleware(middleware.Retry{}.Middleware)

	wrapped := 0
	wrap := func(message.HandlerMiddleware) message.HandlerMiddleware {
		wrapped++
		return middleware.InstantAck
	}
	for range 2 {
		require.NoError(t, introspect.WrapErrorDrivenMiddlewares(r, "billing", wrap))
	}

	assert.Equal(t, 3, wrapped)
}

func TestA21_MiddlewaresOfAChangedRouterAreNotWrapped(t *testing.T) {
	type entry struct {
		Handler       func(message.HandlerFunc) message.HandlerFunc
		HandlerName   string
		IsRouterLevel bool
	}
	type router[Entry any] struct {
		middlewares     []Entry
		middlewaresLock *sync.RWMutex
	}

	for name, changed := range map[string]any{
		"no fields":        &struct{}{},
		"another entry":    &router[int]{[]int{1}, new(sync.RWMutex)},
		"another function": &router[entry]{[]entry{{Handler: middleware.Retry{}.Middleware, IsRouterLevel: true}}, new(sync.RWMutex)},
	} {
		err := introspect.WrapErrorDrivenMiddlewares(changed, "billing", func(m message.HandlerMiddleware) message.HandlerMiddleware { return m })
		assert.ErrorIs(t, err, introspect.ErrUnreadable, name)
	}
}
