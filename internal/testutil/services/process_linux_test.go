//go:build extended

package services

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestServerAccountWithoutThePackageUser(t *testing.T) {
	user, err := serverAccount("watermill-inbox-no-such-user")
	require.NoError(t, err)
	if os.Geteuid() == 0 {
		require.NotZero(t, user.uid)
	} else {
		require.Nil(t, user)
	}
}
