package introspect_test

import (
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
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
		_, err := introspect.CustomMiddlewares(changed, "billing", message.NewRouter)
		assert.ErrorIs(t, err, introspect.ErrUnreadable, name)
	}

	_, err := introspect.CustomMiddlewares(message.NewDefaultRouter(nil), "billing", message.NewRouter)
	assert.NoError(t, err)
}
