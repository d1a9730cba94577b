package router

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// keyIndexCheck is the name of the dialect's check for the unique index on idempotency keys.
const keyIndexCheck = "keys"

// warnOfDatabase logs a warning for each database setting that can lose messages or disrupt delivery.
// It returns the cause of the warning about an unsupported engine, or "".
func (r *Router) warnOfDatabase(ctx context.Context) (unsupported string) {
	warnings, err := backend.Of(r.cfg.UnitOfWork).Warnings(ctx)
	if err != nil {
		logDatabaseCheckFailed.Log(r.logger, watermill.LogFields{"err": err.Error()})
	}

	for _, w := range warnings {
		switch w.Check {
		case engine.Check:
			unsupported = w.Cause
		case keyIndexCheck:
			r.store.missingKeyIndex = &w
		}

		if w.Check == mysqlserver.CharsetCheck {
			logDatabaseCharset.Log(r.logger, errors.New(w.Cause), databaseFields(w))
		} else {
			databaseWarning(w.Check).Log(r.logger, databaseFields(w))
		}
	}

	// The library works around the defects of this driver only in its own transactions and statements.
	if backend.Of(r.cfg.UnitOfWork).UsesGlebarez() {
		logDriverUnsafe.Log(r.logger, nil)
	}

	return unsupported
}

// databaseWarning returns the log line for a failed check of the database. Its type decides whether the startup fails.
func databaseWarning(check string) logline.Warning {
	switch check {
	case "durability", "deadlocks":
		return logDatabaseUnsafe
	case "cluster", "binary log":
		return logDatabaseDisruptive
	case engine.DistributionCheck:
		return logDatabaseUnsupported

	case engine.Check:
		return logline.Advisory(logDatabaseUnsupported)
	case "lock wait": // it only delays a duplicate, and the application may need the long timeout
		return logline.Advisory(logDatabaseDisruptive)
	}

	// Correct programs fail the other checks too. For example, fsync is off in test containers, and on servers whose
	// storage is durable without it. A missing key index is rejected only for a handler that uses keys; see
	// plan.addInboxNotices.
	return logline.Caution(logDatabaseUnsafe)
}

func databaseFields(w health.Warning) watermill.LogFields {
	return watermill.LogFields{"check": w.Check, "cause": w.Cause, "remedy": w.Remedy}
}
