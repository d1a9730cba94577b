package search

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A search has two steps. The caller first lists the numbers (seqs) of candidate messages, with one of its own
// lists or with [Reader.Newest]. [Reader.Messages] then reads their contents, which the caller passes to a
// [Matcher].

// A statement reads at most batchRows messages. It stops after the message that reaches batchBytes.
const (
	batchRows  = 250
	batchBytes = 4 << 20
)

// Message is the content of a stored message. Only Seq is set if the message no longer exists.
type Message struct {
	msgrow.Row // without attempts and times

	Metadata string // JSON, as stored
	Payload  []byte
}

// visibleMetadata returns the metadata that operators see, which omits the library's own entry.
func (m Message) visibleMetadata() (entries map[string]string) {
	if m.Queue == "" { // an outbox message
		_ = json.Unmarshal([]byte(m.Metadata), &entries) // malformed metadata has no entries
		return entries
	}

	// The library's entry in an inbox row is a header that names the row's queue, and Parse needs that name to remove
	// it. When an operator edits a message, the original is saved with a suffix in its queue's name, but its header
	// stays unchanged. ParseOriginal removes that suffix, and returns any other name unchanged.
	queue, _, _, _ := rowformat.ParseOriginal(m.Queue, m.LastError)
	msg, _ := rowformat.Parse(queue, m.MessageID, nil, m.Metadata)
	return rowformat.TextMetadata(msg.Metadata)
}

// A Reader reads the messages of the inbox or the outbox. It is safe for concurrent use.
type Reader struct {
	db  *sqlrun.Runner
	box string
}

// NewReader returns a reader. It does not query the database.
func NewReader(work *uow.UnitOfWork, box storage.Box) *Reader {
	return &Reader{db: sqlrun.New(work, "search.sql"), box: string(box)}
}

// Messages yields a message for each of the numbers seqs, in the same order. It reads them in batches,
// and holds no connection while it yields. An error ends the sequence.
func (r *Reader) Messages(ctx context.Context, seqs []int64) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		var batch map[int64]Message
		for i, seq := range seqs {
			// The statement returns a row even for a message that no longer exists. A number is therefore missing
			// from the batch only if the batch ended before it, and the next batch starts there.
			if _, read := batch[seq]; !read {
				end := min(len(seqs), i+batchRows)

				var err error
				batch, err = r.readBatch(ctx, seqs[i:end])
				if err != nil {
					yield(Message{}, fmt.Errorf("search the %s: %w", r.box, err))
					return
				}
			}

			if !yield(batch[seq], nil) {
				return
			}
		}
	}
}

// readBatch reads the messages with the numbers seqs in one read-only transaction, and returns them by number. It always
// returns the first, and omits those that follow once the payloads and metadata have reached batchBytes.
func (r *Reader) readBatch(ctx context.Context, seqs []int64) (map[int64]Message, error) {
	batch := make(map[int64]Message, len(seqs))
	err := r.db.InReadTx(ctx, func(ctx context.Context) error {
		args := []any{sqlrun.JSON(seqs), len(seqs), batchBytes}
		return r.db.Each(ctx, "read_"+r.box+"_contents", args, func(scan sqlrun.Scan) error {
			var m Message
			err := scan(&m.Seq, &m.Queue, &m.Topic, &m.MessageID, &m.State, &m.LastError, &m.Metadata, &m.Payload)
			batch[m.Seq] = m
			return err
		})
	})
	return batch, err
}

// Newest lists up to limit messages in any state whose numbers are below before, highest number first. It reads in a
// new transaction, unless ctx carries that of [sqlrun.Runner.InSharedReadTx].
func (r *Reader) Newest(ctx context.Context, before int64, limit int) ([]msgrow.Row, error) {
	args := []any{before, limit}
	if r.db.HasSharedReadTx(ctx) {
		return sqlrun.All(ctx, r.db, "list_"+r.box+"_newest", args, msgrow.Scan)
	}
	return sqlrun.AllInNewTx(ctx, r.db, "list_"+r.box+"_newest", args, msgrow.Scan, uow.ReadOnly())
}

// Now returns the database's time.
func (r *Reader) Now(ctx context.Context) (time.Time, error) {
	var now storage.Time
	_, err := r.db.RowInReadTx(ctx, "read_clock", nil, &now)
	return now.UTC(), err
}
