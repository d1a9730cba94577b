package txmark

// Carried is the context key under which package uow stores its transactions. The value is also
// non-nil in a context from which uow.Detach has removed them.
type Carried struct{}
