package main

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy"
)

// The roles of processes: see role.go.
const (
	producer  = "producer"
	forwarder = "forwarder"
	consumer  = "consumer"

	kafkaService = "service"
)

// Each role has two processes, so that one keeps running and encounters the unfinished work of the other.
const perRole = 2

// statementTimeout applies to all processes.
const statementTimeout = 1500 * time.Millisecond

// enlist prepares the processes, each with its own proxies to the database and the broker. The second process of each
// role has a pool of two connections and, if it is a producer, a skewed clock.
func (s *site) enlist(ctx context.Context, dsn string, common assignment) (err error) {
	for _, role := range []string{producer, forwarder, consumer} {
		for i := range perRole {
			m := &member{role: role, given: common}
			m.given.Name = role + "-" + strconv.Itoa(i+1)
			m.given.Pool = 3 * inFlight
			m.log = filepath.Join(filepath.Dir(common.History), m.given.Name+".log")

			if i == 0 {
				m.given.Clock = 0
			} else {
				m.given.Pool = 2
			}

			m.given.Database = s.database.Name()
			if m.toDatabase, m.given.DSN, err = s.member(ctx, s.db, dsn, m.given.Name); err != nil {
				return err
			}

			if m.toBroker, m.given.AMQPURL, err = proxy.NewURL(s.rabbitmq.URL); err != nil {
				return err
			}

			s.members = append(s.members, m)
			s.leaving = append(s.leaving, func() error {
				m.toDatabase.Cut()
				m.toBroker.Cut()
				return nil
			})
		}
	}

	return nil
}

// start starts the processes with the given roles.
func (s *site) start(roles ...string) {
	for _, m := range s.of(roles) {
		m.start()
	}
}

// finish gracefully stops the processes with the given roles.
func (s *site) finish(ctx context.Context, roles ...string) error {
	members := s.of(roles)
	failures := make([]error, len(members))
	var group sync.WaitGroup
	for i, m := range members {
		group.Go(func() { failures[i] = m.finish(ctx) })
	}
	group.Wait()
	return errors.Join(failures...)
}

func (s *site) of(roles []string) (found []*member) {
	for _, m := range s.members {
		for _, role := range roles {
			if m.role == role {
				found = append(found, m)
			}
		}
	}
	return found
}
