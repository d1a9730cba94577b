package storage

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOptionsApplyToOneCall(t *testing.T) {
	call := WithOptions(t.Context(), LeaseOptions{Unclaim: true})
	nested, options := TakeOptions[LeaseOptions](call)
	assert.True(t, options.Unclaim)

	_, options = TakeOptions[LeaseOptions](call)
	assert.True(t, options.Unclaim, "a wrapper can retry the call")

	_, options = TakeOptions[LeaseOptions](nested)
	assert.Zero(t, options, "a nested call gets no options")

	_, options = TakeOptions[LeaseOptions](WithOptions(call, ClaimOptions{Topic: "orders"}))
	assert.Zero(t, options, "new options replace those of an enclosing call")
}
