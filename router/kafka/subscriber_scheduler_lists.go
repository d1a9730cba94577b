package kafka

import (
	"slices"
)

// This file holds the scheduler's containers for records.

// recordList is a linked list. Unlike container/list, it does not allocate.
type recordList struct {
	oldest, newest *record
	len            int
}

// push adds r as the newest record of the list.
func (l *recordList) push(r *record) {
	r.older = l.newest
	if r.older == nil {
		l.oldest = r
	} else {
		r.older.newer = r
	}
	l.newest = r
	l.len++
}

// remove unlinks r, which must be in the list.
func (l *recordList) remove(r *record) {
	if r.older == nil {
		l.oldest = r.newer
	} else {
		r.older.newer = r.newer
	}

	if r.newer == nil {
		l.newest = r.older
	} else {
		r.newer.older = r.older
	}

	// A handler may retain the message's context, which refers to r. That must not keep other records
	// in memory.
	r.older = nil
	r.newer = nil
	l.len--
}

// readyHeap implements [heap.Interface]. The record that has arrived first is at its top.
type readyHeap []readyRecord

// readyRecord repeats a record's arrival, because reading the records would miss the CPU's cache.
type readyRecord struct {
	arrivalNumber uint64
	record        *record
}

func (h *readyHeap) Len() int { return len(*h) }

func (h *readyHeap) Less(i, j int) bool { return (*h)[i].arrivalNumber < (*h)[j].arrivalNumber }

func (h *readyHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }

func (h *readyHeap) Push(element any) {
	r := element.(*record)
	*h = append(*h, readyRecord{arrivalNumber: r.arrivalNumber, record: r})
}

func (h *readyHeap) Pop() any {
	last := len(*h) - 1
	r := (*h)[last].record
	*h = slices.Delete(*h, last, last+1)
	return r
}
