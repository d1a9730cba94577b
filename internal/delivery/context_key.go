package delivery

import "context"

// KeyOf returns the unexported context key that lookup reads.
func KeyOf(lookup func(context.Context)) any {
	spy := &keySpy{Context: context.Background()}
	lookup(spy)
	return spy.key
}

type keySpy struct {
	context.Context
	key any
}

func (s *keySpy) Value(key any) any {
	s.key = key
	return nil
}
