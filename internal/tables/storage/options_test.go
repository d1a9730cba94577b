package storage

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOptionsApplyToOneCall(t *testing.T) {
	call := WithOptions(t.Context(), Options{Unclaim: true})
	nested, options := TakeOptions(call)
	assert.True(t, options.Unclaim)

	_, options = TakeOptions(call)
	assert.True(t, options.Unclaim, "a wrapper can retry the call")

	_, options = TakeOptions(nested)
	assert.Zero(t, options, "a nested call gets no options")

	_, options = TakeOptions(WithOptions(call, Options{Topic: "orders"}))
	assert.Equal(t, Options{Topic: "orders"}, options, "new options replace those of an enclosing call")
}
