package routertest_test

import (
	"github.com/watermill-inbox/watermill-inbox/router"
)

var (
	transactionalMode = router.SubscriberConfig{}
	leasedMode        = router.SubscriberConfig{Mode: router.Leased}
)
