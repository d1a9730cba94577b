package router

import "github.com/watermill-inbox/watermill-inbox/internal/activity"

// recordActivity records the counts that the console shows, until stop is called.
func (r *Router) recordActivity() (stop func()) { return activity.Start(r.cfg.UnitOfWork, r.logger) }
