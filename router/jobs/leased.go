package jobs

import (
	"context"
	"fmt"
	"hash/maphash"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A leased handler has no transaction, so the jobs that it sends are stored after it has returned, in the transaction
// that records its success. This file has the checks that such an unstored job needs.

// awaitsCompletion reports whether a job that is sent with ctx must wait for a leased handler's success. A handler on
// another unit of work cannot store the job then.
func (j *Job[T]) awaitsCompletion(ctx context.Context) bool {
	run := delivery.HandlingIn(ctx)
	work := j.store.UnitOfWork()
	return run.Mode == delivery.InLease && run.Work == work && !sqlrun.InTransaction(ctx, work)
}

// sendOnComplete stores e when the leased handler of ctx has succeeded.
func (j *Job[T]) sendOnComplete(ctx context.Context, e inboxstore.Envelope) error {
	// An error at the commit would make the message dead, and the handler could not react to it.
	if err := j.publisher.CheckEnvelope(e); err != nil {
		return err
	}

	// The message gets another context below, which lacks a delay of Watermill's delay package.
	e.Message = output.WithDelayInMetadata(e.Message)

	err := middleware.OnComplete(ctx, func(ctx context.Context) error {
		e.Message.SetContext(output.WithoutDelay(ctx))
		return j.publisher.PublishEnvelope(e)
	})
	if err != nil {
		return err
	}

	if sent := delivery.SentByRun(ctx); sent != nil {
		const anyDetails, replace = 1, false // rejectUnstored reads only the ID
		sent.Add(j.unstoredID(e.Message.UUID), anyDetails, replace)
	}
	return nil
}

// rejectUnstored returns an error if the running leased handler of ctx has sent the job id. The store would not find
// that job, so the named method would not change it.
func (j *Job[T]) rejectUnstored(ctx context.Context, method, id string) error {
	if delivery.HandlingIn(ctx).Mode != delivery.InLease {
		return nil
	}

	sent := delivery.SentByRun(ctx)
	if sent == nil || !sent.Has(j.unstoredID(id)) {
		return nil
	}

	delivery.FromContext(ctx).RecordRefusal()
	return fmt.Errorf("jobs: job %q of %q: this leased handler has sent the job, which is not stored until the handler succeeds; call %s inside middleware.OnComplete",
		id, j.consumer, method)
}

var hashSeed = maphash.MakeSeed()

// unstoredID returns the value that stands for the unstored job id in a run's record of sent messages.
func (j *Job[T]) unstoredID(id string) uint64 {
	type address struct {
		work         *uow.UnitOfWork
		consumer, id string
	}
	return maphash.Comparable(hashSeed, address{work: j.store.UnitOfWork(), consumer: j.consumer, id: id})
}
