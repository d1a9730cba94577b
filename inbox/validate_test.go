package inbox_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestValidationNamesTheField(t *testing.T) {
	for want, err := range map[string]error{
		"Edit.Metadata key": inbox.Edit{Metadata: map[string]string{"a\x00": "b"}}.Validate(),
		"Erasure.Tenant":    inbox.Erasure{Tenant: "a\x00"}.Validate(),
		"Lookup.Latest":     inbox.Lookup{Latest: -1}.Validate(),
	} {
		require.ErrorContains(t, err, want)
	}
}
