//go:build extended

package consumers_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA27_RouterOfAnotherModuleIsNoRename(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		onOnePool := router.Config{Inbox: d.newStore()}
		first := d.start(t, shop("a@t").with(onOnePool))
		first.handleOneEach(t)

		require.NoError(t, d.run(t, shop("b@t").with(onOnePool)))
		require.NoError(t, first.stop())

		err := d.run(t, shop("renamed@t", "b@t"))
		require.ErrorContains(t, err, `former="a"`, "the second router has not replaced the first")
	})
}

func TestA27_RouterThatStartsLaterIsNoRename(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		onOnePool := router.Config{Inbox: d.newStore()}
		require.NoError(t, d.run(t, shop("a@t").with(onOnePool)))
		later := d.newProcess(t, shop("a@t").with(onOnePool))

		d.start(t, shop("b@t").with(onOnePool))

		later.start(t)
		require.NoError(t, later.startErr)
	})
}

func TestA27_LateHandlerThatGainsAServiceIsRejected(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		require.NoError(t, d.run(t, shop("a@t")))
		p := d.start(t, service("shop", shop("b@u")))

		p.add("a@t")

		require.ErrorContains(t, p.router.RunHandlers(t.Context()), "rejects "+renamed)
	})
}

func TestA27_GroupOfWatermillSQLHasOneConsumer(t *testing.T) {
	d := database{databases.Borrow(t, "postgres")}
	config := router.Config{Inbox: inboxstore.New(uow.New(uow.SQL(d.DB), d.Dialect))}

	// start runs a program whose handlers have the given groups, and returns its error.
	start := func(path string, groups map[string]string) error {
		p := d.newProcess(t, program{path: path, config: config})
		for name, group := range groups {
			subscriber, err := wmsql.NewSubscriber(d.DB, wmsql.SubscriberConfig{
				ConsumerGroup:    group,
				SchemaAdapter:    wmsql.DefaultPostgreSQLSchema{},
				OffsetsAdapter:   wmsql.DefaultPostgreSQLOffsetsAdapter{},
				InitializeSchema: true,
			}, watermill.NopLogger{})
			require.NoError(t, err)
			p.router.AddConsumerHandler(name, "groups", subscriber, func(*message.Message) error { return nil })
		}

		p.start(t)
		return p.stop()
	}

	require.ErrorContains(t, start(shopPath, map[string]string{"a": "", "b": ""}), "rejects queue_shared")
	require.NoError(t, start(shopPath, map[string]string{"a": "", "b": "b"}))
	require.ErrorContains(t, start(mailPath, map[string]string{"c": "b"}), `other_consumer="b"`)
}
