// Package dbsettings judges the settings of a database that can lose messages or disrupt delivery. A router does that
// at startup, and a middleware.Chain before its first delivery.
package dbsettings

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// keyIndexCheck is the name of the dialect's check for the unique index on idempotency keys.
const keyIndexCheck = "keys"

// A Report lists the risky settings of a database.
type Report struct {
	// Err is the error of a check that could not run. The report then has the results of the earlier checks.
	Err error

	warnings     []health.Warning
	usesGlebarez bool
}

// Read checks the database of work.
func Read(ctx context.Context, work *uow.UnitOfWork) Report {
	warnings, err := backend.Of(work).Warnings(ctx)
	return Report{Err: err, warnings: warnings, usesGlebarez: backend.Of(work).UsesGlebarez()}
}

// Log writes a line for each risky setting. Those that the policy of logger rejects fail a startup that is in progress.
func (r Report) Log(logger watermill.LoggerAdapter) {
	if r.Err != nil {
		logCheckFailed.Log(logger, watermill.LogFields{"err": r.Err.Error()})
	}

	for _, w := range r.warnings {
		if w.Check == mysqlserver.CharsetCheck {
			logCharset.Log(logger, errors.New(w.Cause), fieldsOf(w))
		} else {
			lineOf(w.Check).Log(logger, fieldsOf(w))
		}
	}

	// The library works around the defects of this driver only in its own transactions and statements.
	if r.usesGlebarez {
		logDriverUnsafe.Log(logger, nil)
	}
}

// Rejection returns an error for the settings that the policy of logger rejects, or nil. It logs nothing.
func (r Report) Rejection(logger watermill.LoggerAdapter) error {
	var errs []error
	for _, w := range r.warnings {
		if w.Check != mysqlserver.CharsetCheck {
			errs = append(errs, lineOf(w.Check).Err(logger, fieldsOf(w)))
		}
	}
	return errors.Join(errs...)
}

// UnsupportedEngine returns the cause of the warning about an unsupported engine, or "".
func (r Report) UnsupportedEngine() string {
	w, _ := r.find(engine.Check)
	return w.Cause
}

// MissingKeyIndex returns the fields of [LogUnsafe] if no index makes idempotency keys unique, and otherwise nil. The
// caller reports that risk for the handlers that use keys.
func (r Report) MissingKeyIndex() watermill.LogFields {
	if w, found := r.find(keyIndexCheck); found {
		return fieldsOf(w)
	}
	return nil
}

func (r Report) find(check string) (health.Warning, bool) {
	for _, w := range r.warnings {
		if w.Check == check {
			return w, true
		}
	}
	return health.Warning{}, false
}

// lineOf returns the log line for a failed check. Its type decides whether the setting is rejected.
func lineOf(check string) logline.Warning {
	switch check {
	case "durability", "deadlocks":
		return LogUnsafe
	case "cluster", "binary log":
		return logDisruptive
	case engine.DistributionCheck:
		return logUnsupported

	case engine.Check:
		return logline.Advisory(logUnsupported)
	case "lock wait": // it only delays a duplicate, and the application may need the long timeout
		return logline.Advisory(logDisruptive)
	}

	// Correct programs fail the other checks too. For example, fsync is off in test containers, and on servers whose
	// storage is durable without it. A missing key index is rejected only for a handler that uses keys; see
	// Report.MissingKeyIndex.
	return logline.Caution(LogUnsafe)
}

func fieldsOf(w health.Warning) watermill.LogFields {
	return watermill.LogFields{"check": w.Check, "cause": w.Cause, "remedy": w.Remedy}
}
