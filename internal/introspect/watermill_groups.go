package introspect

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// This file reads the consumer groups of Watermill's subscribers. Each function returns the zero Group if a setting is
// unreadable, because the router then only lacks one check.

// A Group is a consumer group on one topic.
type Group struct {
	Name, Topic string
	// Addresses locate the broker. If they are unknown, Client is the subscriber's pool or client.
	Addresses []string
	Client    any
}

// KafkaGroup returns the group of a watermill-kafka subscriber. Without a group, each subscriber gets every message.
func KafkaGroup(subscriber any, topic string) Group {
	r := newFieldReader(subscriber)
	group := Group{Name: r.string("config.ConsumerGroup"), Topic: topic, Addresses: fieldAs[[]string](r, "config.Brokers")}
	if r.err != nil || group.Name == "" {
		return Group{}
	}
	return group
}

// RedisGroup is like [KafkaGroup], for watermill-redisstream.
func RedisGroup(subscriber any, topic string) Group {
	r := newFieldReader(subscriber)
	group := Group{Name: r.string("config.ConsumerGroup"), Topic: topic}
	client := fieldAs[any](r, "client")
	if r.err != nil || group.Name == "" {
		return Group{}
	}

	// Only a plain client has one address. That of a client for Sentinel is a constant without a port.
	address := r.string("client.opt.Addr")
	database := r.int("client.opt.DB")
	if r.err == nil && strings.Contains(address, ":") {
		group.Addresses = []string{fmt.Sprintf("%s/%d", address, database)}
	} else if Comparable(client) {
		group.Client = client
	}

	return group
}

// SQLGroup returns the group of a watermill-sql subscriber, for which the empty name is a group too. Topic is the table
// that records the group's progress, if an adapter reveals it, because adapters can map topics to tables freely.
func SQLGroup(subscriber any, topic string) Group {
	r := newFieldReader(subscriber)
	group := Group{Name: r.string("config.ConsumerGroup"), Topic: topic, Client: fieldAs[any](r, "db")}
	offsets := fieldAs[any](r, "config.OffsetsAdapter")
	if r.err != nil || !Comparable(group.Client) {
		return Group{}
	}

	// The subscribers of a queue schema can each select their own rows.
	if filter, _ := r.lookup("config.SchemaAdapter.GenerateWhereClause"); filter.IsValid() && !filter.IsZero() {
		return Group{}
	}

	switch adapter := offsets.(type) {
	case interface{ MessagesOffsetsTable(topic string) string }:
		group.Topic = adapter.MessagesOffsetsTable(topic)
	case interface{ MessagesTable(topic string) string }:
		group.Topic = adapter.MessagesTable(topic)
	}

	// The pool can be inside the adapter of version 4, inside a sqlx.DB, or both.
	if adapted, ok := Wrapped[sqlPool](group.Client); ok {
		group.Client = adapted
	}
	if pool, ok := Wrapped[*sql.DB](group.Client); ok {
		group.Client = pool
	}

	return group
}

// sqlPool is implemented by *sql.DB and *sqlx.DB.
type sqlPool interface {
	BeginTx(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, error)
}
