//go:build extended

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestPastedLinesStartQuickstartAndCommandLine(t *testing.T) {
	nothing := &services.Running{}
	assert.Equal(t, nothing.Environment(), environment(nothing))

	url := servicetest.AMQPURL(t)
	servers, err := services.Start(t.Context(), services.Options{Only: []string{"postgres", "rabbitmq"}})
	require.NoError(t, err)
	defer func() { require.NoError(t, servers.Stop()) }()
	assert.Contains(t, environment(servers), "WATERMILL_INBOX_DSN="+servers.Server("postgres").URL)
	assert.Contains(t, environment(servers), "WATERMILL_INBOX_AMQP_URL="+url)
}
