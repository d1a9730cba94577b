// Package sqlrows reads the rows of a query and closes them.
package sqlrows

import "errors"

// Rows is a result set, such as *sql.Rows or uow.Rows.
type Rows interface {
	Next() bool
	Scan(dest ...any) error
	Err() error
	Close() error
}

// Scan copies the columns of the current row into dest.
type Scan = func(dest ...any) error

// Each calls fn for every row and closes rows. After fn returns an error, Each discards the
// remaining rows, so that the statement finishes before the next one starts.
func Each(rows Rows, fn func(Scan) error) error {
	scan := rows.Scan
	return each(rows, func() error { return fn(scan) })
}

// each implements Each and First. It calls fn for each row until fn fails, reads past the remaining rows, and closes
// rows. fn takes no Scan, because creating that function value would cost First an allocation for every delivery.
func each(rows Rows, fn func() error) (err error) {
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		if err == nil {
			err = fn()
		}
	}

	// pgx reports a failed Scan again in Err. Add that error only if it is new, so that its text does not appear
	// twice.
	if rowsErr := rows.Err(); !errors.Is(err, rowsErr) {
		return errors.Join(err, rowsErr)
	}

	return err
}

// First scans the first row, if there is one, discards the others and closes rows.
func First(rows Rows, dest ...any) (found bool, err error) {
	err = each(rows, func() error {
		if found {
			return nil
		}

		if err := rows.Scan(dest...); err != nil {
			return err
		}
		found = true
		return nil
	})
	return found, err
}
