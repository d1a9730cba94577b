package outboxstore_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestA27_ForwarderRejectsAPublisherWithoutConfirms(t *testing.T) {
	store := newStore(t)
	newForwarder := func(accepted ...string) error {
		cfg := outboxstore.ForwarderConfig{AcceptWarnings: accepted, Logger: watermill.NopLogger{}}
		_, err := outboxstore.NewForwarder(store, &amqp.Publisher{}, cfg)
		return err
	}

	require.ErrorContains(t, newForwarder(), `AcceptWarnings: []string{"watermill_amqp_no_confirms"}`)
	require.NoError(t, newForwarder("watermill_amqp_no_confirms"))
	require.ErrorContains(t, newForwarder("no_confirms"), `ForwarderConfig.AcceptWarnings[0] "no_confirms" is not`)
}
