package migrate

import (
	"errors"
	"path"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
)

// controlFile is the migration that creates the tables for operator controls. Services run without
// those tables.
const controlFile = "00003_operator_control.sql"

// lacksPrivilegeForControl reports whether err means that the role may not apply [controlFile]. A
// service that calls [Up] at startup with such a role had nothing to migrate in earlier releases,
// and must still start.
func lacksPrivilegeForControl(err error) bool {
	var partial *goose.PartialError
	return errors.As(err, &partial) && path.Base(partial.Failed.Source.Path) == controlFile && optional.Denied(partial.Err)
}
