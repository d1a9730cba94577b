package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// killBroker kills a partition leader, and restarts it after the other brokers have taken over.
func (k *kafkaSite) killBroker(ctx context.Context, h *hand) error {
	return k.onLeader(ctx, h, "killed", (*services.Server).Kill, func(node *services.Server) error { return node.Start(ctx) })
}

// freezeBroker freezes a partition leader. It resumes as a stale leader, with the requests that it received meanwhile.
func (k *kafkaSite) freezeBroker(ctx context.Context, h *hand) error {
	return k.onLeader(ctx, h, "frozen", func(*services.Server) error { return nil }, (*services.Server).Resume)
}

// onLeader freezes the leader of a random partition while messages are being published, and calls begin. It calls
// end after the cluster has replaced the leader. It returns when all replicas are in sync, so that only one broker
// is unavailable at a time.
func (k *kafkaSite) onLeader(ctx context.Context, h *hand, state string, begin, end func(*services.Server) error) error {
	partition := h.IntN(kafkaPartitions)
	lasts := h.draw(k.Session / 2)

	leaders, err := k.awaitInSync(ctx)
	if err != nil {
		return err
	}

	victim := leaders[partition]
	node := k.cluster.Nodes[victim]

	// Every broker is in sync, so Kafka acknowledges no record while one is frozen.
	publishing, err := k.freezeWhenBusy(ctx, node.Freeze, node.Resume, `outbox_messages WHERE state = 'leased'`)
	if err != nil {
		return err
	}

	h.note("", node.Name()+" is "+state)
	if err := begin(node); err != nil {
		return err
	}

	k.counts.add("messages being published when a broker was "+state, publishing)
	err = poll(ctx, "the other brokers to replace "+node.Name(), 200*time.Millisecond, func() (bool, error) {
		now, _, err := k.leaders(ctx, (victim+1)%kafkaBrokers)
		return !slices.Contains(now, victim), err
	})
	if err != nil {
		return errors.Join(err, end(node))
	}

	k.counts.add("partitions taken over from "+state+" brokers", len(slices.DeleteFunc(leaders, func(i int) bool { return i != victim })))
	pause(ctx, lasts)

	if err := end(node); err != nil {
		return err
	}

	h.note("", node.Name()+" is back")
	_, err = k.awaitInSync(ctx)
	return err
}

// awaitInSync waits until every broker reports that all replicas are in sync, and returns the leaders.
// It asks every broker, because one that was frozen answers with outdated metadata.
func (k *kafkaSite) awaitInSync(ctx context.Context) (leaders []int, err error) {
	err = poll(ctx, "all replicas to be in sync", 200*time.Millisecond, func() (inSync bool, err error) {
		for i := range kafkaBrokers {
			if leaders, inSync, err = k.leaders(ctx, i); !inSync || err != nil {
				return false, err
			}
		}
		return true, nil
	})
	return leaders, err
}

// leaders asks a node for the index of the node that leads each partition of the topic. inSync reports whether every
// partition of the cluster, including those of the groups' offsets, has an in-sync replica on each node.
func (k *kafkaSite) leaders(ctx context.Context, node int) (leaders []int, inSync bool, err error) {
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, k.client.SeedBrokers()[node])
	if err != nil {
		return nil, false, err
	}

	nodes := map[int32]int{}
	for _, b := range metadata.Brokers {
		nodes[b.NodeID] = slices.Index(k.Brokers, net.JoinHostPort(b.Host, fmt.Sprint(b.Port)))
	}

	inSync = true
	for _, topic := range metadata.Topics {
		for _, p := range topic.Partitions {
			inSync = inSync && len(p.ISR) == kafkaBrokers
		}

		if *topic.Topic != k.topics {
			continue
		}

		leaders = make([]int, kafkaPartitions)
		for _, p := range topic.Partitions {
			var found bool
			leaders[p.Partition], found = nodes[p.Leader]
			if !found {
				return nil, false, kerr.LeaderNotAvailable
			}
		}
	}

	if leaders == nil {
		return nil, false, kerr.UnknownTopicOrPartition
	}

	return leaders, inSync, nil
}
