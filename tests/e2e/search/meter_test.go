//go:build extended

package search_test

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// traffic is the data that was exchanged with the driver.
type traffic struct {
	statements  int
	rows, bytes int    // returned; only strings and byte slices count as bytes
	sent        []byte // the statements and their arguments
}

// meter is a driver adapter that records its traffic.
type meter struct {
	uow.Beginner

	mu      sync.Mutex
	traffic traffic
}

// take returns the traffic since the previous call.
func (m *meter) take() (taken traffic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken = m.traffic
	m.traffic = traffic{}
	return taken
}

func (m *meter) recordStatement(query string, args []any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.traffic.statements++
	m.traffic.sent = fmt.Appendf(m.traffic.sent, "%s %s\n", query, args)
}

func (m *meter) recordRow(dest []any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.traffic.rows++
	for _, d := range dest {
		if v := reflect.Indirect(reflect.ValueOf(d)); v.Kind() == reflect.String || v.Kind() == reflect.Slice {
			m.traffic.bytes += v.Len()
		}
	}
}

func (m *meter) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := m.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return meteredConn{conn, m}, nil
}

type meteredConn struct {
	uow.Conn
	meter *meter
}

func (c meteredConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.meter.recordStatement(query, args)
	return c.Conn.Exec(ctx, query, args...)
}

func (c meteredConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.meter.recordStatement(query, args)
	rows, err := c.Conn.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	return meteredRows{rows, c.meter}, nil
}

type meteredRows struct {
	uow.Rows
	meter *meter
}

func (r meteredRows) Scan(dest ...any) error {
	defer r.meter.recordRow(dest)
	return r.Rows.Scan(dest...)
}
