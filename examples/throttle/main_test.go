package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSmallTenantOvertakesTheBacklog(t *testing.T) {
	p := &provider{}
	require.NoError(t, run(p, true))
	charged, _ := p.results()
	require.Len(t, charged, payments)
	require.Contains(t, charged[:payments/2], smallPayment)
}
