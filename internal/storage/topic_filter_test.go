package storage_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

func TestTopicFilterAnd(t *testing.T) {
	patterns := []string{"*", "a", "a*", "ab", "ab*", "b"}
	topics := []string{"a", "ab", "abc", "ac", "b", "bc", "A"}

	filters := []storage.TopicFilter{{}}
	for _, p := range patterns {
		for _, q := range patterns {
			filters = append(filters, storage.OnlyTopics(p, q), storage.ExceptTopics(p, q), storage.OnlyTopics(p).Intersect(storage.ExceptTopics(q)))
		}
	}

	for _, f := range filters {
		for _, g := range filters {
			both := f.Intersect(g)
			none := true
			for _, topic := range topics {
				if both.Selects(topic) != (f.Selects(topic) && g.Selects(topic)) {
					t.Fatalf("%+v and %+v are wrong about %q", f, g, topic)
				}
				none = none && !both.Selects(topic)
			}

			require.Equal(t, none, both.SelectsNone(), "%+v and %+v", f, g)
		}
	}
}

func TestReplicaGroupIsThatOfEarlierReleases(t *testing.T) {
	filter := storage.OnlyTopics("orders", "payments.*")

	require.Equal(t, `storage.TopicFilter{limited:true, only:"orders\x00payments.*", except:"", fault:""}`, filter.ReplicaGroup())
}
