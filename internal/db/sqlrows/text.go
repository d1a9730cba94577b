package sqlrows

import "database/sql"

// Text is like [sql.NullString], but it keeps String if the column has the same value. Set String to the
// expected value before the scan to avoid copying that value.
type Text struct {
	String string
	Valid  bool // the column is not NULL
}

// Set sets t to value, which is nil for NULL. It does not retain value.
func (t *Text) Set(value []byte) {
	t.Valid = value != nil

	// The comparison does not allocate, whereas the assignment does.
	if t.String != string(value) {
		t.String = string(value)
	}
}

// Scan implements [sql.Scanner].
func (t *Text) Scan(src any) error {
	if value, ok := src.([]byte); ok {
		t.Set(value)
		t.Valid = true // SQLite drivers can return nil for an empty value
		return nil
	}
	return (*sql.NullString)(t).Scan(src)
}
