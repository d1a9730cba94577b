package storetest_test

import (
	"os"
	"testing"

	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestC13_DialectWithoutFilter(t *testing.T) {
	old := dialect.SQLite
	old.SQL = os.DirFS("../../dialect/testdata/20a0752/sqlite")
	store := outboxstore.New(database{driver: "sqlite", dialect: old}.prepare(t)(t))
	publisher := gochannel.NewGoChannel(gochannel.Config{}, nil)
	defer publisher.Close()

	_, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{})
	require.NoError(t, err)
	_, err = outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics("a")})
	require.ErrorContains(t, err, "claim_topics")
	_, err = router.New(router.Config{
		Outbox: struct{ router.Outbox }{store}, Routes: []router.Route{{Topics: []string{"a"}, Publisher: publisher}},
	}, nil)
	require.ErrorContains(t, err, "claim_topics")
}
