package kafka

import (
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// maxDecompressedBytes limits the decompressed records that franz-go buffers. Its own limits apply to
// compressed bytes, which can expand a thousandfold. The limit does not apply if the application passes its own
// kgo.WithDecompressor in Options, because that replaces the limitedDecompressor.
const maxDecompressedBytes = 32 << 20

// decompressedFetchBytes is the intended size of one broker's response after decompression.
const decompressedFetchBytes = maxDecompressedBytes / 4

var errBufferFull = errors.New("the buffer of decompressed records is full")

// limitedDecompressor rejects batches while the client's buffer is full. franz-go then keeps the partition's earlier
// batches, and fetches the others again after its retry backoff, which is at most 5 seconds by default.
//
// It wraps franz-go's default decompressor, inner. Rejecting is only the last resort: [member.poll] also lowers the
// size of the fetches with takeFetchSize, so that the buffer rarely fills.
type limitedDecompressor struct {
	inner kgo.Decompressor

	mu                             sync.Mutex
	bufferedBytes                  int   // an estimate, because franz-go does not report the records that it discards
	hasRejected                    bool  // a batch was rejected since the last poll
	compressedBytes, expandedBytes int64 // the bytes before and after decompression since the last result of takeFetchSize
}

// Decompress is called by the client for each compressed batch that it has fetched. It returns errBufferFull if the
// buffer is full. Otherwise it adds the batch to the estimate of the buffer and to the counts for takeFetchSize.
func (d *limitedDecompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.bufferedBytes >= maxDecompressedBytes {
		d.hasRejected = true
		return nil, errBufferFull
	}

	batch, err := d.inner.Decompress(src, codec)
	d.bufferedBytes += len(batch)
	d.compressedBytes += int64(len(src))
	d.expandedBytes += int64(len(batch))

	return batch, err
}

// takeFetchSize returns a fetch size, in compressed bytes and at most limit, that suits the compression ratio of
// the latest batches. It then resets the counts for the next measurement. It returns false, and keeps counting, if
// too few bytes were decompressed to measure the ratio.
//
// Smaller fetches are fairer than rejected batches. A broker serves the partitions of a limited fetch in turn,
// whereas rejections always affect the last partitions of a response.
func (d *limitedDecompressor) takeFetchSize(limit int32) (size int32, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.expandedBytes < decompressedFetchBytes {
		return 0, false
	}

	// At the latest compression ratio, a fetch of this size expands to decompressedFetchBytes. Adding 1 keeps the
	// integer division from producing a size of 0.
	idealSize := 1 + decompressedFetchBytes*d.compressedBytes/d.expandedBytes
	size = int32(min(int64(limit), idealSize)) //nolint:gosec // at most limit

	d.compressedBytes = 0
	d.expandedBytes = 0
	return size, true
}

// updateAfterPoll updates d.bufferedBytes, the estimate of the client's buffer, after a poll. polledBytes is the size
// of the polled records, and clientBufferBytes is the size that the client reports for its buffer, both in bytes.
func (d *limitedDecompressor) updateAfterPoll(polledBytes, clientBufferBytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.bufferedBytes = max(d.bufferedBytes-polledBytes, 0)

	// The estimate can stay too high, because records that the client discards are never polled. Without a
	// correction, Decompress could then reject every batch. clientBufferBytes cannot always replace the estimate,
	// because it omits a fetch that is still being decompressed. A rejection ends that decompression, so
	// clientBufferBytes is used only after one.
	if d.hasRejected {
		d.bufferedBytes = clientBufferBytes
		d.hasRejected = false
	}
}
