package sqlrows

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
)

// numbers is a result set whose rows are 1 to n.
type numbers struct {
	n, row, closed         int
	scanErr, err, closeErr error
}

func (r *numbers) Next() bool   { r.row++; return r.row <= r.n }
func (r *numbers) Err() error   { return r.err }
func (r *numbers) Close() error { r.closed++; return r.closeErr }

func (r *numbers) Scan(dest ...any) error {
	*dest[0].(*int) = r.row
	return r.scanErr
}

func TestEachAndFirst(t *testing.T) {
	errScan := errors.New("scan")
	errRead := errors.New("read")
	errClose := errors.New("close")
	for name, tt := range map[string]struct {
		rows    numbers
		scanned []int
		found   bool
		errs    []error
	}{
		"no rows":             {},
		"several rows":        {numbers{n: 3}, []int{1, 2, 3}, true, nil},
		"scan fails":          {numbers{n: 3, scanErr: errScan}, []int{1}, false, []error{errScan}},
		"scan error repeated": {numbers{n: 3, scanErr: errScan, err: errScan}, []int{1}, false, []error{errScan}},
		"result ends early":   {numbers{n: 1, err: errRead}, []int{1}, true, []error{errRead}},
		"everything fails":    {numbers{n: 2, scanErr: errScan, err: errRead, closeErr: errClose}, []int{1}, false, []error{errScan, errRead, errClose}},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(rows numbers, err error) {
				t.Helper()

				assert.Greater(t, rows.row, rows.n, "the rows are read to the end")
				assert.Equal(t, 1, rows.closed)

				if tt.errs == nil {
					assert.NoError(t, err)
					return
				}

				assert.EqualError(t, err, errors.Join(tt.errs...).Error())
				for _, want := range tt.errs {
					assert.ErrorIs(t, err, want)
				}
			}

			rows := tt.rows
			n := 0
			var scanned []int
			err := Each(&rows, func(scan Scan) error {
				err := scan(&n)
				scanned = append(scanned, n)
				return err
			})
			check(rows, err)
			assert.Equal(t, tt.scanned, scanned)

			rows = tt.rows
			n = 0
			found, err := First(&rows, &n)
			check(rows, err)
			assert.Equal(t, tt.found, found)
			assert.Equal(t, min(rows.n, 1), n)
		})
	}
}

func TestEachClosesOnPanic(t *testing.T) {
	rows := numbers{n: 1}
	assert.Panics(t, func() { _ = Each(&rows, func(Scan) error { panic("callback") }) })
	assert.Equal(t, 1, rows.closed)
}
