package services

import (
	"context"
	"fmt"
)

// KafkaOptions configures a Kafka cluster.
type KafkaOptions struct {
	// Nodes is the number of nodes. With 3, topics have 3 replicas and min.insync.replicas=2, and one node may fail.
	Nodes int
	// Listeners names the protocols of additional listeners: SSL, SASL_PLAINTEXT or SASL_SSL. See [Server.Listener].
	Listeners []string
	// Properties are additional lines of every server.properties. They override the defaults.
	Properties []string
}

// StartKafkaCluster starts a Kafka cluster and returns when every node knows all brokers. Node i has the broker ID i.
// Nodes can be stopped, killed, frozen and restarted. A restarted node waits for a majority, so restart several nodes concurrently.
func StartKafkaCluster(ctx context.Context, options KafkaOptions) (*Cluster, error) {
	return startCluster(ctx, kafka, options.Nodes, options.form)
}

func (o KafkaOptions) form(ctx context.Context, c *Cluster, k kind) error {
	nodes, err := o.prepare(c.nodeDirectory, k.bin)
	if err != nil {
		return err
	}

	for _, n := range nodes {
		c.add(k, n)
	}

	if err := c.startNodes(ctx); err != nil {
		return err
	}

	for _, server := range c.Nodes {
		err := server.poll(ctx, patience, func(ctx context.Context, address string) error {
			brokers, err := countKafkaBrokers(ctx, address)
			if err == nil && brokers < o.Nodes {
				err = fmt.Errorf("it knows %d of %d brokers", brokers, o.Nodes)
			}
			return err
		})
		if err != nil {
			return server.failed(err)
		}
	}

	return nil
}

// Listener returns the address of a Kafka node for one of [KafkaOptions.Listeners].
func (s *Server) Listener(protocol string) string { return s.node.listeners[protocol] }
