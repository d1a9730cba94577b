package kafka

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func addRecord(s *scheduler, p *partition, offset int64, key string, size int) *record {
	r := &record{orderingKey: key, size: size, position: kgo.EpochOffset{Offset: offset}}
	r.Offset = offset
	s.add(p, []*record{r}, kgo.EpochOffset{Offset: offset + 1})
	return r
}

// The model is a list of the unfinished records, from which it derives every answer.
func TestB16_SchedulerMatchesModel(t *testing.T) {
	const inFlight = 3
	type state int

	const (
		waiting state = iota
		running
		stalling
		failed
	)

	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newScheduler(inFlight)
		assign := func() *partition { return newPartition(t.Context(), func(bool) {}) }
		partitions := []*partition{assign(), assign()}
		states := map[*record]state{}
		ends := map[*partition]int64{}
		var unfinished []*record
		in := func(wanted ...state) []*record {
			return slices.DeleteFunc(slices.Clone(unfinished), func(r *record) bool { return !slices.Contains(wanted, states[r]) })
		}

		withAny := func(records []*record, do func(*record)) {
			if len(records) > 0 {
				do(records[random.IntN(len(records))])
			}
		}

		stalled := func(p *partition) bool {
			return slices.ContainsFunc(in(stalling), func(r *record) bool { return r.partition == p })
		}
		next := func() *record {
			busy := map[string]bool{}
			for _, r := range unfinished {
				if r.partition.isStopped() && states[r] != running && states[r] != stalling {
					continue
				}
				if states[r] == waiting && !busy[r.orderingKey] && !stalled(r.partition) && len(in(running)) < inFlight {
					return r
				}

				busy[r.orderingKey] = r.orderingKey != ""
			}

			return nil
		}

		for range 300 {
			i := random.IntN(len(partitions))
			op := random.IntN(40)
			p := partitions[i]
			switch {
			case op < 10:
				unfinished = append(unfinished, addRecord(s, p, ends[p], []string{"", "a", "b", "c"}[random.IntN(4)], 1))
				ends[p]++

			case op < 24:
				r := next()
				require.Same(t, r, s.startNextDelivery(), "seed %d", seed)
				states[r] = running

			case op < 32:
				withAny(in(running, stalling), func(r *record) {
					s.finishAcked(r)
					unfinished = slices.DeleteFunc(unfinished, func(other *record) bool { return other == r })
				})

			case op < 34:
				withAny(in(running, stalling), func(r *record) { s.endWithoutAck(r); states[r] = failed })
			case op < 37:
				withAny(in(failed), func(r *record) { s.requeue(r); states[r] = waiting })

			case op < 39:
				withAny(in(running), func(r *record) {
					first := !stalled(r.partition) && !r.partition.isStopped()
					require.Equal(t, first, r.slot.Stall())
					if first {
						states[r] = stalling
					}
				})

			default:
				s.stopPartition(p)
				partitions[i] = assign()
			}

			for p, want := range ends {
				if i := slices.IndexFunc(unfinished, func(r *record) bool { return r.partition == p }); i >= 0 {
					want = unfinished[i].Offset
				}
				require.Equal(t, want, s.commitPosition(p).Offset, "seed %d", seed)
			}
		}
	}
}

func TestB16_YieldedSlotIsRegainedWithinTheLimit(t *testing.T) {
	s := newScheduler(1)
	p := newPartition(t.Context(), func(bool) {})
	for offset, key := range []string{"a", "a", "b", "c"} {
		addRecord(s, p, int64(offset), key, 1)
	}

	a := s.startNextDelivery()
	a.slot.Yield()
	b := s.startNextDelivery()
	require.Equal(t, "b", b.orderingKey)

	granted := a.slot.requestSlot()
	require.False(t, a.slot.isOccupied)

	s.finishAcked(b)
	<-granted
	require.Nil(t, s.startNextDelivery())

	a.slot.Yield()
	s.stopPartition(p)
	require.False(t, a.slot.Resume(t.Context()))
}

func TestB16_PartitionIsFullAtEitherLimit(t *testing.T) {
	for size, limit := range map[int]int64{1: maxPartitionRecords + 4, 1 << 20: 8} {
		s := newScheduler(1)
		full := false
		p := newPartition(t.Context(), func(now bool) { full = now })
		for offset := range limit {
			require.False(t, full)
			addRecord(s, p, offset, "a", size)
		}

		for range limit / 2 {
			require.True(t, full)
			s.finishAcked(s.startNextDelivery())
		}

		require.False(t, full)
	}
}

func TestB16_AllPartitionsShareALimitInBytes(t *testing.T) {
	s := newScheduler(1)
	p := newPartition(t.Context(), func(bool) {})
	addRecord(s, p, 0, "a", maxSubscriptionBytes/2)
	require.True(t, s.needsRecords())

	addRecord(s, newPartition(t.Context(), func(bool) {}), 0, "b", maxSubscriptionBytes/2)
	require.False(t, s.needsRecords())

	running := s.startNextDelivery()
	s.stopPartition(p)
	s.finishAcked(running)
	require.Equal(t, maxSubscriptionBytes/2, s.unfinishedBytes)
}

func TestB16_TruncatedRecordDoesNotCommitPastItsReplacement(t *testing.T) {
	s := newScheduler(2)
	p := newPartition(t.Context(), func(bool) {})
	addRecord(s, p, 10, "a", 1)
	addRecord(s, p, 5, "b", 1)
	require.EqualValues(t, 5, s.commitPosition(p).Offset)
}

func TestStoredFormats(t *testing.T) {
	r := &kgo.Record{
		Topic: "orders", Partition: 2, Offset: 41, Timestamp: time.UnixMilli(1000), Key: []byte("k"), Value: []byte("v"),
		Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{0xff}}},
	}

	require.Equal(t, "orders/2/41/0607660e66df8cc5", deriveID(r))
	require.JSONEq(t, `{"topic":"orders","partition":2,"offset":41,"timestamp_ms":1000,"key":"aw==","headers":[["aA==","/w=="]]}`, encodeOriginal(r))

	r.Topic = strings.Repeat("t", 249)
	r.Partition = 1<<31 - 1
	r.Offset = 1<<63 - 1
	require.LessOrEqual(t, len(deriveID(r)), 255)
}

func TestInvalidSubscriberConfig(t *testing.T) {
	brokers := []string{"127.0.0.1:1"}
	for want, cfg := range map[string]SubscriberConfig{
		"Brokers is empty":              {ConsumerGroup: "g"},
		"Brokers[0]":                    {Brokers: []string{"127.0.0.1:1,127.0.0.1:2"}, ConsumerGroup: "g"},
		"ConsumerGroup is empty":        {Brokers: brokers},
		"InFlight must be":              {Brokers: brokers, ConsumerGroup: "g", InFlight: -1},
		"remove kgo.ConsumeRegex":       {Brokers: brokers, ConsumerGroup: "g", Options: []kgo.Opt{kgo.ConsumeRegex()}},
		"remove kgo.ConsumeStartOffset": {Brokers: brokers, ConsumerGroup: "g", Options: []kgo.Opt{kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd())}},
		"and kgo.ConsumeResetOffset":    {Brokers: brokers, ConsumerGroup: "g", Options: []kgo.Opt{kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())}},
		"Options[0] is nil":             {Brokers: brokers, ConsumerGroup: "g", Options: []kgo.Opt{nil}},
		"Options are invalid":           {Brokers: brokers, ConsumerGroup: "g", Options: []kgo.Opt{kgo.GreedyAutoCommit()}},
	} {
		_, err := NewSubscriber(cfg, nil)
		require.ErrorContains(t, err, want)
	}
}
