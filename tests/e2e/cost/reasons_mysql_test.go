package cost_test

// mysqlReasons adds to commonReasons for MySQL and MariaDB.
var mysqlReasons = map[string]string{}

// The statements for MySQL have further constants; see limits.
func init() {
	const (
		spareRows = 2000 // the due rows that a claim reads in case concurrent claims have locked others
		fewFailed = 1000 // the failed rows of a queue that a list sorts
	)
	for _, statement := range []string{"outbox.sql claim_bounded", "outbox.sql claim_due_keys", "outbox.sql claim_topics", "stored.sql claim_bounded", "stored.sql claim_due_keys"} {
		limits[statement] = append(limits[statement], spareRows)
	}
	limits["retry.sql list_postponed"] = append(limits["retry.sql list_postponed"], fewFailed)
	limits["console.sql inbox_overview"] = append(limits["console.sql inbox_overview"], 1000) // the offset of row 1,001
}
