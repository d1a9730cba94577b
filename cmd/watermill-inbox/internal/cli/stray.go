package cli

import "strings"

const byteOrderMark = "\ufeff"

// HasStray reports whether value contains a carriage return or a byte order mark.
func HasStray(value string) bool { return strings.ContainsAny(value, "\r"+byteOrderMark) }

// RemoveStray removes byte order marks, and a trailing carriage return with or without a line feed.
func RemoveStray(value string) string {
	return strings.TrimRight(strings.TrimSuffix(strings.ReplaceAll(value, byteOrderMark, ""), "\r\n"), "\r")
}

// StrayError returns the usage error for a value that satisfies [HasStray] and matches nothing.
func StrayError(source, value string) error {
	var names []string
	if strings.Contains(value, byteOrderMark) {
		names = append(names, "a byte order mark")
	}
	if strings.Contains(value, "\r") {
		names = append(names, "a carriage return")
	}
	return Usagef("%s %.255q has %s, and matches nothing as typed; save the script or list as plain UTF-8 with LF line endings; nothing was changed",
		source, value, strings.Join(names, " and "))
}
