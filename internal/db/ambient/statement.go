package ambient

import "strings"

// A [Session] classifies each statement for two reasons. It rejects those that would end the transaction of a unit of
// work. It also tracks which savepoints contain writes, to detect a rollback that undoes the work of other code.

// Kind describes a statement's effect on its transaction.
type Kind int

// The kinds of statements. Their order matters: a pgx batch is treated as the greatest kind among its statements.
const (
	Read                Kind = iota // a SELECT that returns rows; a rollback has nothing of it to undo
	Write                           // any statement of no other kind
	CreateSavepoint                 // creates a savepoint with SQL, as the nested transactions of ORMs do
	RollbackToSavepoint             // rolls back to such a savepoint
	TransactionControl              // begins or ends a transaction
)

// Statement is a classified statement.
type Statement struct {
	Kind          Kind
	savepointName string // in upper case; set for CreateSavepoint and RollbackToSavepoint
}

// The values of the second argument of [Classify].
const (
	returnsRows  = true
	discardsRows = false
)

// Classify classifies a statement by its first keyword. returnsRows is true for a call such as Query, and false for
// Exec. Only a SELECT whose rows are returned is a read: a SELECT that is run with Exec is there for its side effects.
func Classify(sql string, returnsRows bool) Statement {
	word, rest := cutFirstWord(sql)
	is := func(keyword string) bool { return strings.EqualFold(word, keyword) }
	switch {
	case is("SELECT") && returnsRows:
		return Statement{Kind: Read}
	case is("BEGIN"), is("START"), is("COMMIT"), is("END"), is("ABORT"):
		return Statement{Kind: TransactionControl}
	case !is("SAVEPOINT") && !is("ROLLBACK"):
		return Statement{Kind: Write}
	}

	// Only SAVEPOINT and ROLLBACK are left. The savepoint's name is the last word. A ROLLBACK without TO ends the
	// transaction.
	words := strings.Fields(strings.ToUpper(strings.TrimRight(rest, "; \t\r\n")))
	n := len(words)
	switch {
	case n > 0 && is("SAVEPOINT"):
		return Statement{Kind: CreateSavepoint, savepointName: words[n-1]}
	case n > 1 && (words[0] == "TO" || words[1] == "TO"): // ROLLBACK [WORK] TO [SAVEPOINT] name
		return Statement{Kind: RollbackToSavepoint, savepointName: words[n-1]}
	}

	return Statement{Kind: TransactionControl}
}

// cutFirstWord splits off the first word of a statement. It skips opening parentheses, as in "(SELECT ...) UNION ...",
// and comments, with which sqlc begins each query. The word also ends at a star, as in "SELECT*".
func cutFirstWord(sql string) (word, rest string) {
	for {
		sql = strings.TrimLeft(sql, " \t\r\n(")
		switch {
		case strings.HasPrefix(sql, "--"):
			_, sql, _ = strings.Cut(sql, "\n")
		case strings.HasPrefix(sql, "/*"):
			_, sql, _ = strings.Cut(sql, "*/")
		default:
			if end := strings.IndexAny(sql, " \t\r\n(;*"); end >= 0 {
				return sql[:end], sql[end:]
			}
			return sql, ""
		}
	}
}
