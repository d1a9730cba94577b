package introspect_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// These types have the fields of the subscribers that the probes read.
type (
	groupConfig struct {
		ConsumerGroup                 string
		Brokers                       []string
		SchemaAdapter, OffsetsAdapter any
	}
	groupSubscriber struct {
		config     groupConfig
		client, db any
	}
	redisOptions struct {
		Addr string
		DB   int
	}
	redisClient struct{ opt *redisOptions }
	queueSchema struct{ GenerateWhereClause func() string }
)

func TestKafkaGroup(t *testing.T) {
	config := groupConfig{ConsumerGroup: "shop", Brokers: []string{"a:9092"}}

	got := introspect.KafkaGroup(&groupSubscriber{config: config}, "orders")

	require.Equal(t, introspect.Group{Name: "shop", Topic: "orders", Addresses: config.Brokers}, got)
	require.Zero(t, introspect.KafkaGroup(&groupSubscriber{}, "orders"), "without a group, it gets every message")
}

func TestRedisGroup(t *testing.T) {
	groupOf := func(client any) introspect.Group {
		return introspect.RedisGroup(&groupSubscriber{config: groupConfig{ConsumerGroup: "shop"}, client: client}, "orders")
	}
	plain := &redisClient{opt: &redisOptions{Addr: "a:6379", DB: 2}}
	sentinel := &redisClient{opt: &redisOptions{Addr: "FailoverClient"}}

	require.Equal(t, introspect.Group{Name: "shop", Topic: "orders", Addresses: []string{"a:6379/2"}}, groupOf(plain))
	require.Equal(t, introspect.Group{Name: "shop", Topic: "orders", Client: sentinel}, groupOf(sentinel))
}

func TestSQLGroupIsUnknownWithAFilter(t *testing.T) {
	groupOf := func(schema queueSchema) introspect.Group {
		return introspect.SQLGroup(&groupSubscriber{config: groupConfig{SchemaAdapter: schema}, db: "pool"}, "orders")
	}

	require.Equal(t, introspect.Group{Topic: "orders", Client: "pool"}, groupOf(queueSchema{}))
	require.Zero(t, groupOf(queueSchema{GenerateWhereClause: func() string { return "urgent" }}))
}
