package ambient

import "strings"

// Kind describes a statement's effect on its transaction.
type Kind int

// The kinds of statements. A batch has the greatest kind of its statements.
const (
	Read    Kind = iota // a rollback does not change its outcome
	Write               // any other statement
	Undo                // rolls back to a savepoint that the application created with SQL
	Control             // begins or commits a transaction
)

// KindOf classifies a statement by its first keyword. Only a SELECT whose rows are returned is a read.
func KindOf(statement string, returnsRows bool) Kind {
	switch word := keyword(statement); {
	case strings.EqualFold(word, "SELECT") && returnsRows:
		return Read
	case strings.EqualFold(word, "BEGIN"), strings.EqualFold(word, "START"), strings.EqualFold(word, "COMMIT"):
		return Control
	case strings.EqualFold(word, "ROLLBACK"):
		return Undo
	}
	return Write
}

// keyword returns the first word of a statement. It skips comments, with which sqlc begins each query.
func keyword(statement string) string {
	for {
		statement = strings.TrimLeft(statement, " \t\r\n(")
		switch {
		case strings.HasPrefix(statement, "--"):
			_, statement, _ = strings.Cut(statement, "\n")
		case strings.HasPrefix(statement, "/*"):
			_, statement, _ = strings.Cut(statement, "*/")
		default:
			if end := strings.IndexAny(statement, " \t\r\n(;*"); end >= 0 {
				return statement[:end]
			}
			return statement
		}
	}
}
