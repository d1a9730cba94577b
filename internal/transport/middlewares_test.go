package transport_test

import (
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

func TestA10_MiddlewaresOfAChangedRouterAreUnreadable(t *testing.T) {
	type router[List, Lock any] struct {
		middlewares     List
		middlewaresLock Lock
	}
	for name, changed := range map[string]any{
		"no fields":     &struct{}{},
		"another list":  &router[map[string]int, *sync.RWMutex]{nil, new(sync.RWMutex)},
		"another lock":  &router[[]int, *sync.Mutex]{nil, new(sync.Mutex)},
		"another entry": &router[[]message.HandlerMiddleware, *sync.RWMutex]{make([]message.HandlerMiddleware, 1), new(sync.RWMutex)},
	} {
		_, readable := transport.CustomMiddlewares(changed, "billing")
		assert.False(t, readable, name)
	}
	_, readable := transport.CustomMiddlewares(message.NewDefaultRouter(nil), "billing")
	assert.True(t, readable)
}
