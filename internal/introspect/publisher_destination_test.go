package introspect_test

import (
	"database/sql"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

type customPublisher struct {
	address string
	client  any
	logger  watermill.LoggerAdapter
}

type recordingPublisher struct {
	sync.Mutex
}

func TestA27_PublishersOfOneTypeDifferByTheirFieldsAndClients(t *testing.T) {
	onSQL := func(db *sql.DB, schema wmsql.SchemaAdapter) any {
		publisher, err := wmsql.NewPublisher(db, wmsql.PublisherConfig{SchemaAdapter: schema}, watermill.NewCaptureLogger())
		require.NoError(t, err)
		return publisher
	}

	pool := new(sql.DB)
	schema := wmsql.DefaultPostgreSQLSchema{}
	renamed := wmsql.DefaultPostgreSQLSchema{GenerateMessagesTableName: func(string) string { return "archive" }}

	for name, c := range map[string]struct {
		a, b   any
		differ bool
	}{
		"one pool":           {a: onSQL(pool, schema), b: onSQL(pool, schema)},
		"two pools":          {a: onSQL(pool, schema), b: onSQL(new(sql.DB), schema), differ: true},
		"two tables":         {a: onSQL(pool, schema), b: onSQL(pool, renamed), differ: true},
		"one client":         {a: &customPublisher{client: pool}, b: &customPublisher{client: pool, logger: watermill.NopLogger{}}},
		"two equal clients":  {a: &customPublisher{client: new(int)}, b: &customPublisher{client: new(int)}, differ: true},
		"two kinds of value": {a: &customPublisher{client: pool}, b: &customPublisher{client: []int{1}}, differ: true},
		"two channels":       {a: customPublisher{client: make(chan int)}, b: customPublisher{client: make(chan int)}, differ: true},
		"two addresses":      {a: &customPublisher{address: "a"}, b: &customPublisher{address: "b"}, differ: true},
		"two recorders":      {a: &recordingPublisher{}, b: &recordingPublisher{}, differ: true},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.differ, introspect.PublishersDiffer(c.a, c.b, "orders"))
		})
	}
}

func TestA10_BrokersDifferOnlyIfBothAreRecognized(t *testing.T) {
	for name, c := range map[string]struct {
		publisher, subscriber any
		differ                bool
	}{
		"two kinds":         {publisher: &wmsql.Publisher{}, subscriber: &amqp.Subscriber{}, differ: true},
		"one kind":          {publisher: &amqp.Publisher{}, subscriber: &amqp.Subscriber{}},
		"custom publisher":  {publisher: &customPublisher{}, subscriber: &amqp.Subscriber{}},
		"custom subscriber": {publisher: &amqp.Publisher{}, subscriber: struct{}{}},
		"no publisher":      {subscriber: &amqp.Subscriber{}},
		"FanOut":            {publisher: &amqp.Publisher{}, subscriber: &gochannel.FanOut{}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.differ, introspect.BrokersDiffer(c.publisher, c.subscriber))
		})
	}
}
