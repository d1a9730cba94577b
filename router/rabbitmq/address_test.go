package rabbitmq

import (
	"fmt"
	"net"
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
)

func TestAddressLists(t *testing.T) {
	two := []string{"shop secret a 5672 /", "shop secret b 5672 /"}
	for address, want := range map[string][]string{
		"amqp://shop:secret@a/,amqp://shop:secret@b/":                two,
		"amqp://shop:secret@a,amqp://shop:secret@b":                  two,
		"amqp://shop:secret@a/; AMQP://shop:secret@b/%2F":            two,
		" amqp://shop:secret@a/\r\namqp://shop:secret@b/,\n":         two,
		"amqp://shop:secret@a/?heartbeat=5,amqp://shop:secret@b/":    two,
		"amqp://shop:secret@a,b":                                     two,
		"amqp://shop:secret@a:5672, b:5672,/?heartbeat=5":            two,
		"amqps://shop:s,e@c@a:1,b/v,w":                               {"shop s,e@c a 1 v,w", "shop s,e@c b 5671 v,w"},
		"amqp://[::1]:1,[::1]:2/v":                                   {"guest guest ::1 1 v", "guest guest ::1 2 v"},
		"amqp://shop:se,cret@a/v,w,amqp://other:se;cret@b:1,c:2/v,w": {"shop se,cret a 5672 v,w", "other se;cret b 1 v,w", "other se;cret c 2 v,w"},
		// Single addresses.
		"amqp://shop:se,cret@a/":        {"shop se,cret a 5672 /"},
		"amqp://shop:a@b:1,c:2@d/":      {"shop a@b:1,c:2 d 5672 /"},
		"amqp://shop:x,amqp:y@a/v,":     {"shop x,amqp:y a 5672 v,"},
		"amqp://a/v%2Cb:5672/":          {"guest guest a 5672 v,b:5672/"},
		"amqp://a:5672/eu,shop:2024":    {"guest guest a 5672 eu,shop:2024"},
		"amqp://a:5672/v,w@x/y":         {"guest guest a 5672 v,w@x/y"},
		"amqp://u:p@ss:1234,x@a:65535/": {"u p@ss:1234,x a 65535 /"},
		"amqp://u:p@b:5672%2Cx@a/":      {"u p@b:5672,x a 5672 /"},
		"amqp://a/v@w":                  {"guest guest a 5672 v@w"},
		"amqp://":                       {"guest guest localhost 5672 /"},
	} {
		nodes, err := parseNodes(wmamqp.ConnectionConfig{AmqpURI: address})
		require.NoError(t, err, address)

		var got []string
		for _, n := range nodes {
			got = append(got, fmt.Sprint(n.uri.Username, " ", n.uri.Password, " ", n.uri.Host, " ", n.uri.Port, " ", n.uri.Vhost))
		}

		require.Equal(t, want, got, address)
	}
}

func TestCustomDialMayInterpretAHostList(t *testing.T) {
	for address, want := range map[string]int{"amqp://a,b:5673/": 1, "amqp://a:1,b:2/": 2, "amqp://a,amqp://b": 2} {
		nodes, err := parseNodes(wmamqp.ConnectionConfig{AmqpURI: address, AmqpConfig: &amqp.Config{Dial: net.Dial}})
		require.NoError(t, err)
		require.Len(t, nodes, want, address)
	}
}

func TestD6_InvalidAddressListIsRejected(t *testing.T) {
	for address, want := range map[string]string{
		"":                                   "is not a valid AMQP URI",
		"amqp://shop:secret@,/":              "is not a valid AMQP URI",
		"amqp://shop:12,secret/x@a/":         "is not a valid AMQP URI",
		"amqp://shop:secret@a:1,b:x/":        "(address 2 of 2) is not a valid AMQP URI",
		"amqp://a/,amqp://shop:secret/x@b/":  "(address 2 of 2) is not a valid AMQP URI",
		"amqps://shop:secret@a/,amqp://b/":   "mixes amqp:// and amqps://",
		"amqp://a,amqp://shop:secret@b/shop": "different virtual hosts in addresses 1 and 2",
		"amqp://shop:secret@a/,amqp://b/":    "a user in only some of its addresses",
	} {
		_, err := NewPublisher(PublisherConfig{Config: wmamqp.NewDurableQueueConfig(address)}, nil)
		require.ErrorContains(t, err, want, address)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestD6_AddressErrorNamesTheFault(t *testing.T) {
	for want, addresses := range map[string][]string{
		listProblem: {
			"amqp://u:secret@127.0.0.1:21465,u:secret@127.0.0.1:21466/", "amqp://u:secret@a:5672;v:secret@b:5672/",
			"amqp://u:secret@a,u:secret@b/", "amqp://u:secret@[::1]:1, u:secret@[::1]:2/",
			"amqp://u:secret@a:1/shop,b:2/shop", "amqp://u:secret@a/shop,b:5672", "amqp://a/v,b:5672/",
			"amqp://u:secret@a:1/,u:secret@b:2/", "amqp://u:secret@a:1/,amqp:/u:secret@b:2/", "amqp://a/,amqp//u:secret@b/",
			"amqp://a/,amqp://u:secret@b/,127.0.0.1:3",
		},
		portProblem: {
			"amqp://u:secret@a:1,127.0.0.1:214650/", "amqp://u:secret@a:2146x/", "amqp://u:secret@a:1,b:2146x/",
			"amqp://u:secret@[::1]:65536", "amqp://a:0/", "amqp://u:secret",
		},
		schemeProblem:   {"u:secret@a:5672/", "a:5672,b:5672", "http://u:secret@a/", "a:5672,amqp://b:5672"},
		encodingProblem: {"amqp://u:secret/x@a:5672/", "amqp://u:secret%@a:5672/"},
	} {
		for _, address := range addresses {
			_, err := parseNodes(wmamqp.ConnectionConfig{AmqpURI: address})
			require.ErrorContains(t, err, want, address)
			require.NotContains(t, err.Error(), "secret")
		}
	}
}

func TestD6_MisplacedPasswordIsRedacted(t *testing.T) {
	for _, address := range []string{
		"amqp://shop:secret@a/,shop:secret@b/", "amqp://shop:secret@a/?x=1,amqp://shop:secret@b/",
		"amqp://shop:12/secret@a/", "amqp://shop:12#secret@a/", "amqp://shop:x@secret/y@a/", "amqp:shop:secret@a",
		"amqps://a/?password=secret",
	} {
		require.NotContains(t, redactURL(address), "secret")
		uri, err := amqp.ParseURI(address)
		require.NoError(t, err)
		err = node{address: address, uri: uri}.redactError(fmt.Errorf("lookup %s; vhost %s not found", uri.Host, uri.Vhost))
		require.NotContains(t, err.Error(), "secret")
	}

	require.Equal(t, "amqp://shop:xxxxx@a:5672/v", redactURL("amqp://shop:secret@a:5672/v"))
}
