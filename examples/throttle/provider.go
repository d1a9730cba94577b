package main

import (
	"net/http"
	"slices"
	"sync"
	"time"
)

// provider is a fake payment provider. It answers 429 above providerRate requests in any second.
type provider struct {
	mu       sync.Mutex
	recent   []time.Time // the times of the accepted requests in the last second
	charged  []string    // idempotency keys, in order
	rejected int
}

const providerRate = 30

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.recent = slices.DeleteFunc(p.recent, func(at time.Time) bool { return time.Since(at) >= time.Second })
	if len(p.recent) >= providerRate {
		p.rejected++
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}

	p.recent = append(p.recent, time.Now())
	if key := r.Header.Get("Idempotency-Key"); !slices.Contains(p.charged, key) {
		p.charged = append(p.charged, key)
	}
}

func (p *provider) results() (charged []string, rejected int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.charged), p.rejected
}
