package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// shopWithoutStockCheck accepts every order, even one that is sold out.
type shopWithoutStockCheck struct{ shop }

func (shopWithoutStockCheck) place(context.Context, string) error { return nil }

func TestAcceptedSoldOutOrderIsReported(t *testing.T) {
	s, err := openSQLite(t.Context())
	require.NoError(t, err)
	t.Cleanup(s.close)

	_, err = s.run(t.Context(), shopWithoutStockCheck{})

	require.EqualError(t, err, "order-1: want sold out, got no error")
}
