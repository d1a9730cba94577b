package delivery

import "errors"

// DoubtOrigin is the doubt about a conflict or an outage that has left the handler's transaction intact. Such an error
// counts as an attempt, because it may come from another database. However, it can also come from another connection
// to the inbox's database, or from a savepoint that the application has rolled back.
const DoubtOrigin Doubt = "the error may be a conflict or an outage of the inbox's own database, which does not show that the message has failed"

// doubtAboutOrigin returns DoubtOrigin if the unit of work has marked err as such an error, and otherwise "". It marks
// only the errors of its own kind of database.
func doubtAboutOrigin(err error) Doubt {
	var foreign interface{ FromAnotherConnection() }
	if errors.As(err, &foreign) {
		return DoubtOrigin
	}
	return ""
}
