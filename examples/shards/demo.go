package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// demoTenants maps each tenant to its shard.
var demoTenants = map[string]string{"acme": "a", "globex": "b", "initech": "a", "umbrella": "b"}

// deployment holds the demo's servers and replica processes.
type deployment struct {
	brokerURL string
	shards    map[string]string // database URLs by shard name
	shardB    *services.Server
	log       *os.File // the output of the replicas
	replicas  []*exec.Cmd
}

// demo starts temporary servers and runs the outage on them.
func demo(ctx context.Context, outage time.Duration) (err error) {
	fmt.Println("Starting two PostgreSQL servers and a RabbitMQ cluster of three nodes.")
	d := &deployment{shards: map[string]string{}}
	for _, name := range []string{"a", "b"} {
		options := services.Options{Only: []string{"postgres"}, Private: true, Install: true}
		running, startErr := services.Start(ctx, options)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, running.Stop()) }()

		d.shards[name] = running.Server("postgres").URL
		if name == "b" {
			d.shardB = running.Server("postgres")
		}
	}

	cluster, err := services.StartRabbitMQCluster(ctx, services.RabbitMQOptions{Nodes: 3})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()

	d.brokerURL = strings.Join(cluster.URLs(), ",")
	if err := setup(ctx, d.brokerURL, d.shards, demoTenants); err != nil {
		return err
	}

	d.log, err = os.CreateTemp("", "shards-*.log")
	if err != nil {
		return err
	}
	defer d.log.Close()
	defer d.killReplicas()

	fmt.Printf("Starting two replicas, which log to %s. Every order is published twice.\n", d.log.Name())
	if err := d.restartReplicas(); err != nil {
		return err
	}

	// Publish orders until the outage is over.
	var orders int
	load, ctxLoad := errgroup.WithContext(ctx)
	producing, stopProducing := context.WithCancel(ctxLoad)
	defer stopProducing()

	load.Go(func() (err error) {
		orders, err = produce(producing, d.brokerURL, slices.Collect(maps.Keys(demoTenants)))
		return err
	})

	load.Go(func() error {
		defer stopProducing()
		return d.runOutage(ctxLoad, outage)
	})

	if err := load.Wait(); err != nil {
		return err
	}

	return d.report(ctx, orders)
}

// runOutage stops shard b, and replaces both replicas halfway through the outage.
func (d *deployment) runOutage(ctx context.Context, outage time.Duration) error {
	steps := []struct {
		after  time.Duration
		text   string
		action func() error
	}{
		{after: 5 * time.Second, text: "Stopping shard b.", action: d.shardB.Stop},
		{after: outage / 2, text: "Killing both replicas and starting new ones.", action: d.restartReplicas},
		{after: outage / 2, text: "Starting shard b.", action: func() error { return d.shardB.Start(ctx) }},
	}

	for _, step := range steps {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(step.after):
		}

		fmt.Printf("  charges: a=%s b=%s\n%s\n", d.progress(ctx, "a"), d.progress(ctx, "b"), step.text)
		if err := step.action(); err != nil {
			return err
		}
	}

	return nil
}

// report waits until every order is charged, or for two minutes, and prints the result.
func (d *deployment) report(ctx context.Context, orders int) error {
	deadline := time.Now().Add(2 * time.Minute)
	for {
		chargesA, ordersA, errA := d.count(ctx, "a")
		chargesB, ordersB, errB := d.count(ctx, "b")
		if err := errors.Join(errA, errB); err != nil {
			return err
		}

		double := chargesA + chargesB - ordersA - ordersB
		lost := orders - ordersA - ordersB
		if lost > 0 && time.Now().Before(deadline) {
			time.Sleep(time.Second)
			continue
		}

		fmt.Printf("  charges: a=%d b=%d\norders=%d double=%d lost=%d\n", chargesA, chargesB, orders, double, lost)
		if double != 0 || lost != 0 {
			return errors.New("not every order was charged exactly once")
		}

		return nil
	}
}

// progress returns a shard's number of charges for display, or "unavailable".
func (d *deployment) progress(ctx context.Context, shard string) string {
	charges, _, err := d.count(ctx, shard)
	if err != nil {
		return "unavailable"
	}
	return fmt.Sprint(charges)
}

// count returns the number of charges on a shard, and the number of distinct orders among them.
func (d *deployment) count(ctx context.Context, shard string) (charges, orders int, err error) {
	db, err := sql.Open("pgx", d.shards[shard])
	if err != nil {
		return 0, 0, err
	}
	defer db.Close()

	err = db.QueryRowContext(ctx, `SELECT count(*), count(DISTINCT order_id) FROM charges`).Scan(&charges, &orders)
	return charges, orders, err
}

// restartReplicas kills any running replicas and starts two new ones.
func (d *deployment) restartReplicas() error {
	d.killReplicas()

	self, err := os.Executable()
	if err != nil {
		return err
	}

	for range 2 {
		cmd := exec.Command(self, "replica")
		cmd.Env = append(os.Environ(), "AMQP_URL="+d.brokerURL, "SHARDS=a="+d.shards["a"]+" b="+d.shards["b"])
		cmd.Stderr = d.log

		if err := cmd.Start(); err != nil {
			return err
		}

		d.replicas = append(d.replicas, cmd)
	}

	return nil
}

func (d *deployment) killReplicas() {
	for _, cmd := range d.replicas {
		_ = cmd.Process.Kill() // fails only if the process has exited
		_ = cmd.Wait()         // reports the kill
	}
	d.replicas = nil
}
