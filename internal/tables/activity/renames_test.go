package activity

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestPossibleRename(t *testing.T) {
	const (
		live    = time.Second
		expired = time.Minute
		older   = time.Hour
	)
	named := func(name string, age time.Duration, consumers string) Heartbeat {
		return Heartbeat{Name: name, Age: age, Consumers: strings.Fields(consumers)}
	}
	unnamed := func(age time.Duration, consumers string) Heartbeat { return named("", age, consumers) }

	mailRenamed := PossibleRename{Disappeared: []string{"mail"}, Appeared: []string{"notify"}}

	for name, test := range map[string]struct {
		consumers   string
		formerNames map[string]string
		atStartup   []Heartbeat
		later       []Heartbeat
		want        PossibleRename
	}{
		"rename after a stop": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(expired, "billing mail")},
			want:      mailRenamed,
		},
		"rolling rename whose old replicas have stopped": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(live, "billing mail"), unnamed(live, "billing mail")},
			later:     []Heartbeat{unnamed(live, "billing notify"), unnamed(expired, "billing mail")},
			want:      mailRenamed,
		},
		"rename beside an older deployment and another service": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(live, "stock"), unnamed(expired, "billing mail"), unnamed(older, "billing fax")},
			want:      mailRenamed,
		},
		"old and new versions side by side": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(live, "billing mail")},
			later:     []Heartbeat{unnamed(live, "billing mail")},
		},
		"first deployment": {consumers: "billing notify"},
		"restart": {
			consumers: "billing mail",
			atStartup: []Heartbeat{unnamed(expired, "billing mail")},
		},
		"handler added": {
			consumers: "billing mail notify",
			atStartup: []Heartbeat{unnamed(expired, "billing mail")},
		},
		"handler removed": {
			consumers: "billing stock",
			atStartup: []Heartbeat{unnamed(expired, "billing mail stock")},
		},
		"handler removed, and another added later": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(expired, "billing"), unnamed(older, "billing mail")},
		},
		"handler added while a removal is rolling out": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(live, "billing mail"), unnamed(2*live, "billing")},
		},
		"rollback": {
			consumers: "billing mail",
			atStartup: []Heartbeat{unnamed(expired, "billing notify"), unnamed(older, "billing mail")},
		},
		"handler moved to another router, or added after Run": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(expired, "billing mail")},
			later:     []Heartbeat{named("mailer", live, "mail")},
		},
		"former name": {
			consumers:   "billing shop/mail stock",
			formerNames: map[string]string{"shop/mail": "mail"},
			atStartup:   []Heartbeat{unnamed(expired, "billing mail")},
		},
		"former name, and a handler removed": {
			consumers:   "billing shop/mail",
			formerNames: map[string]string{"shop/mail": "mail"},
			atStartup:   []Heartbeat{unnamed(expired, "billing fax mail")},
		},
		"another unnamed service has stopped": {
			consumers: "billing notify",
			atStartup: []Heartbeat{unnamed(expired, "mail stock")},
		},
		"another router with a shared consumer has stopped": {
			consumers: "billing notify",
			atStartup: []Heartbeat{named("mailer", expired, "billing mail")},
		},
		"more heartbeats than a read returns": {
			consumers: "billing notify",
			atStartup: slices.Repeat([]Heartbeat{unnamed(expired, "billing mail")}, maxHeartbeatsRead),
		},
	} {
		t.Run(name, func(t *testing.T) {
			pending := findPossibleRename(unnamed(0, test.consumers), test.formerNames, test.atStartup)
			got := pending.withoutRunning(test.later)

			assert.Equal(t, test.want.found(), got.found())
			if test.want.found() {
				assert.Equal(t, test.want, got)
			}
		})
	}
}
