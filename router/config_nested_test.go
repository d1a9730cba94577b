package router

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A field that fieldsSet omits could be discarded without a warning.
func TestFieldsSetListsEveryFieldOfSubscriberConfig(t *testing.T) {
	var want []string
	for _, field := range reflect.VisibleFields(reflect.TypeFor[SubscriberConfig]()) {
		if field.Type.Kind() != reflect.Struct {
			want = append(want, field.Name)
			continue
		}

		for _, nested := range reflect.VisibleFields(field.Type) {
			want = append(want, field.Name+"."+nested.Name)
		}
	}

	fields := SubscriberConfig{}.fieldsSet()

	assert.ElementsMatch(t, want, slices.Collect(maps.Keys(fields)))
	for name, isSet := range fields {
		assert.False(t, isSet, "the zero value must leave %s unset", name)
	}
}
