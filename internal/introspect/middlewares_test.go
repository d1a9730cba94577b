package introspect_test

import (
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/middleware"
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
		_, err := introspect.CustomMiddlewares(changed, "billing")
		assert.ErrorIs(t, err, introspect.ErrUnreadable, name)
	}

	_, err := introspect.CustomMiddlewares(message.NewDefaultRouter(nil), "billing")
	assert.NoError(t, err)
}

// The compiler can inline a constructor such as Timeout or Outbox. Its closure must still be named after
// the constructor's package, not after the caller.
func TestCustomMiddlewaresOmitsThoseOfWatermillAndTheLibrary(t *testing.T) {
	router := message.NewDefaultRouter(nil)
	router.AddMiddleware(
		wmmiddleware.Timeout(time.Second),
		wmmiddleware.CorrelationID,
		wmmiddleware.Retry{}.Middleware,
		middleware.Outbox(nil),
		middleware.Interrupted,
		func(next message.HandlerFunc) message.HandlerFunc { return next },
	)

	names, err := introspect.CustomMiddlewares(router, "billing")

	require.NoError(t, err)
	require.Len(t, names, 1)
	assert.Contains(t, names[0], t.Name())
}
