package mysqluow

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestListedHostMustMatchAddressAndPort(t *testing.T) {
	tests := []struct {
		name   string
		listed string
		socket string
		want   bool
	}{
		{name: "IPv4", listed: "127.0.0.1:4000", socket: "127.0.0.1:4000", want: true},
		{name: "IPv6", listed: "::1:4000", socket: "[::1]:4000", want: true},
		{name: "IPv4 in IPv6 form", listed: "::ffff:127.0.0.1:4000", socket: "127.0.0.1:4000", want: true},
		{name: "host name", listed: "localhost:4000", socket: "127.0.0.1:4000", want: true},
		{name: "other address", listed: "127.0.0.2:4000", socket: "127.0.0.1:4000"},
		{name: "other port", listed: "127.0.0.1:4001", socket: "127.0.0.1:4000"},
		{name: "longer port", listed: "127.0.0.1:14000", socket: "127.0.0.1:4000"},
		{name: "Unix socket", listed: "localhost", socket: "127.0.0.1:4000"},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			socket := netip.MustParseAddrPort(test.socket)
			require.Equal(t, test.want, hostMatchesAddress(t.Context(), test.listed, socket))
		})
	}
}
