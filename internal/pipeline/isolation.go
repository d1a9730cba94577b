package pipeline

import (
	"database/sql"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Isolation checks the isolation level of a handler's transactions. A level that the driver rejects
// would otherwise look like an outage of the database.
func (p *Problems) Isolation(name string, level sql.IsolationLevel, work *uow.UnitOfWork) {
	p.Check(!slices.Contains([]sql.IsolationLevel{sql.LevelDefault, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}, level),
		"%s must be sql.LevelReadCommitted, sql.LevelRepeatableRead or sql.LevelSerializable, got %s; use 0 for the default", name, level)
	p.Check(level == sql.LevelRepeatableRead && work.Dialect().Stepwise(),
		"%s cannot be Repeatable Read on MySQL and MariaDB, because the inbox would not see a concurrent duplicate; use sql.LevelSerializable", name)
}
