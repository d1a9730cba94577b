package middleware

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// The compiler checks the configs that are converted whole. These are converted field by field.
func TestEveryFieldOfAConfigReachesItsStage(t *testing.T) {
	requireConverted(t, AttemptsConfig.forStage)
	requireConverted(t, BatchConfig.forStage)
	requireConverted(t, LeasedConfig.forStage)
	requireConverted(t, SharedConfig.forStage)
}

// requireConverted sets each field of a Public in turn, and expects convert to set the field at the same position.
func requireConverted[Public, Stage any](t *testing.T, convert func(Public) Stage) {
	public := reflect.TypeFor[Public]()
	require.Equal(t, public.NumField(), reflect.TypeFor[Stage]().NumField(), "the fields of %s", public)

	for i := range public.NumField() {
		var cfg Public
		setNonZero(reflect.ValueOf(&cfg).Elem().Field(i))

		converted := reflect.ValueOf(convert(cfg)).Field(i)

		require.False(t, converted.IsZero(), "%s.%s is dropped", public, public.Field(i).Name)
	}
}

func setNonZero(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		setNonZero(v.Field(0))
	case reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case reflect.Interface: // an outbox
		v.Set(reflect.ValueOf(struct{ Collector }{}))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.SetInt(1)
	}
}
