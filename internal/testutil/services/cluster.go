package services

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Cluster is a set of local servers that form one cluster. Clusters never run in containers.
type Cluster struct {
	// Nodes are the members, in the order in which they joined. Different nodes may be used concurrently.
	Nodes []*Server

	dir  *directory
	epmd *process // the name server that RabbitMQ nodes share
}

// URLs returns the address of each node.
func (c *Cluster) URLs() []string {
	var urls []string
	for _, server := range c.Nodes {
		urls = append(urls, server.URL)
	}
	return urls
}

// Stop kills every node and deletes the cluster's data. A second Stop does nothing.
func (c *Cluster) Stop() error {
	err := (&Running{servers: c.Nodes, log: io.Discard}).Stop()
	if c.epmd != nil {
		err = errors.Join(err, c.epmd.crash())
	}
	if c.dir != nil {
		err = errors.Join(err, c.dir.remove())
	}

	c.epmd = nil
	c.dir = nil
	return err
}

// startCluster finds the binaries of k and calls form to start the nodes. If form fails, it stops them.
func startCluster(ctx context.Context, k kind, nodes int, form func(context.Context, *Cluster, kind) error) (*Cluster, error) {
	if nodes < 1 {
		return nil, fmt.Errorf("services: Nodes is %d; a cluster needs at least 1", nodes)
	}

	k, err := k.withBinaries(ctx)
	if err != nil {
		return nil, err
	}

	c := &Cluster{}
	if c.dir, err = newDirectory(); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	if err := form(ctx, c, k); err != nil {
		return nil, errors.Join(err, c.Stop())
	}

	return c, nil
}

// withBinaries returns k with the directory of its selected, downloaded or installed binaries.
func (k kind) withBinaries(ctx context.Context) (_ kind, err error) {
	if k.bin, err = k.binaries.selected(); err != nil || k.bin != "" {
		return k, err
	}

	if k.download != nil {
		k.bin, err = k.download(ctx, os.Stderr)
		return k, err
	}

	k.bin = k.binaries.installed()
	if k.bin != "" {
		return k, nil
	}

	remedy := "to install them, run `make test-matrix`"
	if k.debian != "" {
		remedy = "on Debian or Ubuntu, run `" + installCommand([]string{k.debian}) + "`"
	}

	return k, fmt.Errorf("services: no binaries for a %s cluster; set %s to their directory or, %s", k.name, k.binaries.variable, remedy)
}

// nodeDirectory returns the path of the files of node i.
func (c *Cluster) nodeDirectory(i int) string {
	return filepath.Join(c.dir.path, fmt.Sprint("node", i))
}

// add appends a node without starting it.
func (c *Cluster) add(k kind, n *node) *Server {
	k.name = fmt.Sprintf("%s node %d", k.name, len(c.Nodes))
	server := &Server{kind: k, node: n, URL: n.url, Control: n.control}
	c.Nodes = append(c.Nodes, server)
	return server
}
