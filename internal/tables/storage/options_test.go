package storage

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOptionsApplyToOneCall(t *testing.T) {
	call := WithOptions(t.Context(), Options{UndoAttempt: true})
	nested, options := TakeOptions(call)
	assert.True(t, options.UndoAttempt)

	_, options = TakeOptions(call)
	assert.True(t, options.UndoAttempt, "a wrapper can retry the call")

	_, options = TakeOptions(nested)
	assert.Zero(t, options, "a nested call gets no options")

	_, options = TakeOptions(WithOptions(call, Options{Topic: "orders"}))
	assert.Equal(t, Options{Topic: "orders"}, options, "new options replace those of an enclosing call")
}
