package middleware_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// regionalStore keeps the IDs of each region apart.
type regionalStore struct{ middleware.FailureStore }

func (s regionalStore) Bury(ctx context.Context, dead inbox.Dead) error {
	dead.MessageID = dead.Metadata["region"] + "/" + dead.MessageID
	return s.FailureStore.Bury(ctx, dead)
}

func TestDeadHookRunsOncePerIDThatAWrapperStores(t *testing.T) {
	var hooks []string
	store := regionalStore{inboxstore.NewMemory(uow.NewMemory())}
	handle := middleware.Attempts(store, middleware.AttemptsConfig{
		InboxConfig: middleware.InboxConfig{Consumer: consumerNamed("billing")},
		OnDead: func(_ context.Context, dead inbox.Dead) error {
			hooks = append(hooks, dead.MessageID)
			return nil
		},
	})(returning(middleware.Permanent(errPlanned)))

	for _, region := range []string{"eu", "us", "eu"} {
		msg := message.NewMessage("1", []byte("{}"))
		msg.Metadata.Set("region", region)
		_, err := handle(msg)
		require.NoError(t, err)
	}

	require.Equal(t, []string{"eu/1", "us/1"}, hooks)
}
