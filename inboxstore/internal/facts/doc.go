// Package facts reads all rows about a message, and derives its state from them. It changes nothing.
//
// A message can have rows in three tables: an inbox row, stored rows in its consumer's two queues, and a failure count.
// They yield the findings that Find reports, normally one state per consumer. Cancel and Erase base their decisions on
// the same rows.
//
// The inbox row of a canceled or erased message says processed, so that its duplicates are skipped. Only its stored row
// tells it from a message that a handler has processed.
package facts
