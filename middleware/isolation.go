package middleware

import (
	"context"
	"database/sql"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// options returns the options with which to begin a handler transaction.
func (c *UnitOfWorkConfig) options(more ...uow.Option) []uow.Option {
	if c.Isolation != sql.LevelDefault {
		return append(more, uow.At(c.Isolation))
	}
	return more
}

// ReportWeakIsolation logs, once per consumer, that a handler gets a weaker level than it asked for.
// It returns an error if the router's Config.Strict rejects that.
func (r *reporter) ReportWeakIsolation(consumer string, asked, got sql.IsolationLevel) error {
	fields := watermill.LogFields{"consumer": consumer, "asked": asked.String(), "level": got.String()}
	if _, logged := r.weakIsolation.LoadOrStore(consumer, true); !logged {
		logIsolationIgnored.Log(r.Logger, fields)
	}
	return logIsolationIgnored.Err(r.Logger, fields)
}

// checkJoinedIsolation reports a joined transaction whose level is weaker than the configured level.
// A subscriber always uses the same level, so the check ends once it has passed.
func (u *unitOfWork) checkJoinedIsolation(ctx context.Context) error {
	level := u.cfg.Isolation
	if level == sql.LevelDefault {
		level = u.work.Isolation()
	}
	if level <= sql.LevelReadCommitted || u.isolationChecked.Load() {
		return nil
	}
	err := u.work.Do(ctx, func(context.Context) error { return nil }, uow.At(level))
	u.isolationChecked.Store(err == nil)
	return err
}
