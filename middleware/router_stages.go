package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
)

// stagesHandle gives package router the methods of [routerStages], through an [AttemptsConfig]. The alias keeps the
// embedded field unexported.
type stagesHandle = backend.Handle[routerStages]

// routerStages creates the stages that are not part of this package's API.
type routerStages struct{}

// crowdedPolicyFunc returns the retry policy of a message, and the channel [deliveryPolicy.crowded].
type crowdedPolicyFunc = func(*message.Message) (policy RetryPolicy, crowded <-chan struct{})

// Attempts returns the attempts stage of a router's handler. policy replaces cfg.Retry.
func (routerStages) Attempts(
	store FailureStore,
	cfg AttemptsConfig,
	application pipeline.Application,
	policy crowdedPolicyFunc,
) pipeline.Attempts {
	a := newPipelineAttempts(store, cfg, application)
	a.crowdedPolicy = policy
	return a
}

// SeenFormerly returns the stage [seenFormerly].
func (routerStages) SeenFormerly(seen formerLookup, cfg InboxConfig, closing <-chan struct{}) message.HandlerMiddleware {
	return seenFormerly(seen, cfg, closing)
}

// ShieldFromRollbacks returns m in a [rollbackShield].
func (routerStages) ShieldFromRollbacks(m message.HandlerMiddleware) message.HandlerMiddleware {
	return rollbackShield{shielded: m}.wrap
}
