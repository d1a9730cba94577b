package introspect

// SQLiteCode returns the result code of an error of mattn/go-sqlite3, which has it in the exported
// field Code. It does not unwrap failure.
func SQLiteCode(failure error) (code int, found bool) {
	if !TypeOf(failure).Is("mattn/go-sqlite3", "Error") {
		return 0, false
	}
	code = int(read(failure).int("Code"))
	return code, code != 0
}
