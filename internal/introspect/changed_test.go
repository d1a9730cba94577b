package introspect

import (
	"context"
	"database/sql"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestTypesMatchByImportPath(t *testing.T) {
	for path, want := range map[string]bool{
		"github.com/ThreeDotsLabs/watermill-amqp/pkg/amqp":     true,
		"github.com/ThreeDotsLabs/watermill-amqp/v12/pkg/amqp": true,
		"example.com/fork/watermill-amqp/v2/pkg/amqp":          true,
		"example.com/watermill-amqp-fork/pkg/amqp":             true,
		"example.com/shop/pkg/amqp":                            false,
		"example.com/our-watermill-amqp/pkg/amqp":              false,
		"example.com/watermill-amqp/pkg/amqp/retry":            false,
		"amqp": false,
		"":     false,
	} {
		assert.Equal(t, want, Type{Package: path}.In(amqpPackage), path)
	}
}

func TestChangedContextMayHaveValues(t *testing.T) {
	assert.NoError(t, CheckContexts())
	assert.False(t, HasOwnValues(t.Context(), nil))

	err := checkContexts(func(parent context.Context, key, _ any) context.Context {
		return &struct {
			context.Context
			keys []any
		}{parent, []any{key}}
	})
	assert.ErrorIs(t, err, ErrUnreadable)
	defer func(check func() error) { CheckContexts = check }(CheckContexts)

	CheckContexts = func() error { return err }
	assert.True(t, HasOwnValues(t.Context(), nil))
}

func TestChangedTransactionBelongsToNoPool(t *testing.T) {
	pool := new(sql.DB)
	for _, tx := range []any{&struct{ pool *sql.DB }{pool}, &struct{ db int }{}} {
		belongs, err := BelongsTo(tx, pool)
		assert.ErrorIs(t, err, ErrUnreadable)
		assert.False(t, belongs)
	}
}

func TestSameTxComparesOtherDriversByIdentity(t *testing.T) {
	type pgxTx struct{ conn *int }
	tx := pgxTx{new(int)}
	assert.True(t, SameTx(tx, tx))
	assert.False(t, SameTx(pgxTx{new(int)}, tx))
	assert.False(t, SameTx([]int{}, []int{}))
}
