package router

import (
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func TestA10_MessageCannotReturnFromAnotherKindOfBroker(t *testing.T) {
	outbox := new(outboxstore.Store)
	table := &wmsql.Publisher{}
	exchange := &wmamqp.Publisher{}

	for name, c := range map[string]struct {
		cfg       Config
		own       message.Publisher // the publisher of a handler that does not use the outbox
		mayReturn bool
	}{
		"forwarded to a table": {cfg: Config{Outbox: outbox, Publisher: table}},
		"wrapped publisher":    {cfg: Config{Outbox: outbox, Publisher: struct{ message.Publisher }{table}}},
		"routed to a table": {
			cfg: Config{Outbox: outbox, Publisher: exchange, Routes: []Route{{Topics: []string{"events"}, Publisher: table}}},
		},
		"published to a table":         {own: table},
		"another client of the broker": {cfg: Config{Outbox: outbox, Publisher: exchange}, mayReturn: true},
		"custom publisher":             {cfg: Config{Outbox: outbox, Publisher: &fake.Publisher{}}, mayReturn: true},
		"forwarded by another process": {cfg: Config{Outbox: outbox}, mayReturn: true},
		"published to the broker":      {cfg: Config{Outbox: outbox, Publisher: table}, own: exchange, mayReturn: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := plan{spec: handlerSpec{topic: "events", publishTopic: "events", publisher: c.own}, hasOutbox: c.own == nil}
			p.spec.applyWrappers(withSettings(&rabbitmq.Subscriber{}, func(*handlerSpec) {}))

			require.Equal(t, c.mayReturn, p.chooseLoopbackTopic(c.cfg) == "events")
		})
	}
}
