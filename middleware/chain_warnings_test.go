package middleware_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestA27_ChainRejectsADeadLetterPublisherWithoutConfirms(t *testing.T) {
	cfg := middleware.ChainConfig{
		Inbox:               inboxstore.New(testdb.New(t).Work),
		DeadLetterTopic:     "dead",
		DeadLetterPublisher: &amqp.Publisher{},
	}

	_, err := middleware.Chain(cfg)
	require.ErrorContains(t, err, "rejects watermill_amqp_no_confirms")

	cfg.AcceptWarnings = []string{"watermill_amqp_no_confirms"}
	_, err = middleware.Chain(cfg)
	require.NoError(t, err)
}
