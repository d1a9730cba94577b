package services

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
)

// RabbitMQOptions configures a RabbitMQ cluster.
type RabbitMQOptions struct {
	// Nodes is the number of nodes.
	Nodes int
	// Plugins names the plugins to enable, such as rabbitmq_consistent_hash_exchange.
	Plugins []string
	// Config returns additional lines of rabbitmq.conf for a node, counted from 0. It is optional.
	Config func(node int) string
}

// StartRabbitMQCluster starts a RabbitMQ cluster and returns when every node has joined it.
// Nodes can be stopped, killed and restarted. A restarted node may wait for a majority, so restart several nodes concurrently.
func StartRabbitMQCluster(ctx context.Context, options RabbitMQOptions) (*Cluster, error) {
	return startCluster(ctx, rabbitmq, options.Nodes, options.form)
}

func (o RabbitMQOptions) form(ctx context.Context, c *Cluster, k kind) error {
	ports, err := freePorts(1 + 2*o.Nodes)
	if err != nil {
		return err
	}

	cookie := rand.Text()
	var seed string

	// Nodes start one at a time, because concurrent peer discovery can form separate clusters.
	for i := range o.Nodes {
		r := rabbitNode{epmdPort: ports[0], amqpPort: ports[1+2*i], distPort: ports[2+2*i], plugins: o.Plugins}
		if i == 0 {
			seed = r.name()
		} else {
			r.config = fmt.Sprintf("cluster_formation.peer_discovery_backend = classic_config\n"+
				"cluster_formation.classic_config.nodes.1 = %s\ncluster_formation.classic_config.nodes.2 = %s\n", seed, r.name())
		}

		if o.Config != nil {
			r.config += o.Config(i)
		}

		n, err := r.prepare(c.nodeDirectory(i), k.bin)
		if err != nil {
			return err
		}

		// The cluster owns epmd, so that it survives the loss of any node.
		epmd := n.run[0]
		n.run = n.run[1:]

		if i == 0 {
			if c.epmd, err = epmd.launch(n.log); err != nil {
				return err
			}
		}

		if err := writeCookie(c.nodeDirectory(i), cookie, epmd.account); err != nil {
			return err
		}

		if err := c.add(k, n).first(ctx, io.Discard); err != nil {
			return err
		}
	}

	// A node that cannot reach its peers starts alone and still accepts connections.
	_, err = c.Nodes[0].Ctl(ctx, "await_online_nodes", strconv.Itoa(o.Nodes))
	return err
}

// writeCookie stores the secret that the nodes share. Erlang requires that only its owner can read the file.
func writeCookie(home, cookie string, owner *account) error {
	path := filepath.Join(home, ".erlang.cookie")
	if err := os.WriteFile(path, []byte(cookie), 0o400); err != nil {
		return err
	}
	return owner.chown(path)
}
