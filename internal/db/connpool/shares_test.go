package connpool

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// ask makes n requests for a consumer.
func (p *fakePool) ask(t *testing.T, consumer string, n int) (requests []*pending) {
	for range n {
		requests = append(requests, p.request(t, &Request{Context: t.Context(), Consumer: consumer}))
	}
	return requests
}

func TestA30_FreeSlotGoesToTheConsumerWithTheFewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(5)
		billing := p.ask(t, "billing", 6)
		mail := p.ask(t, "mail", 2)
		stock := p.ask(t, "stock", 1)

		all := slices.Concat(billing, mail, stock)
		requireAdmitted(t, "yyyy--"+"--"+"-", all...)

		billing[0].Release()
		requireAdmitted(t, "yyyy--"+"y-"+"-", all...)

		billing[1].Release()
		requireAdmitted(t, "yyyy--"+"y-"+"y", all...)

		stock[0].Release()
		requireAdmitted(t, "yyyy--"+"y-"+"y", all...) // both waiting consumers hold a slot, so the last one stays free

		billing[2].Release()
		requireAdmitted(t, "yyyyy-"+"y-"+"y", all...) // a tie goes to the older request
	})
}

func TestA30_LastSlotIsLeftToOtherConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(5)
		p.ask(t, "mail", 1)[0].Release()
		requireAdmitted(t, "yyy--", p.ask(t, "billing", 5)...)
		for range 3 {
			mail := p.ask(t, "mail", 1)
			requireAdmitted(t, "y", mail...)
			mail[0].Release()
		}
	})
}

// Dead hooks are urgent, and can hang like handlers.
func TestA30_UrgentRequestStaysWithinItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(5)
		p.ask(t, "mail", 1)[0].Release()
		billing := p.ask(t, "billing", 4)
		hook := p.request(t, &Request{Context: t.Context(), Consumer: "billing", Urgent: true})

		mail := p.ask(t, "mail", 1)[0]
		requireAdmitted(t, "--y", billing[3], hook, mail)

		mail.Release()
		billing[0].Release()
		requireAdmitted(t, "-y", billing[3], hook)
	})
}

func TestA30_UrgentRequestDoesNotWaitForAnotherConsumersBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(2)
		mail := p.ask(t, "mail", 2)
		hook := p.request(t, &Request{Context: t.Context(), Consumer: "billing", Urgent: true})
		mail[0].Release()
		requireAdmitted(t, "-y", mail[1], hook)
	})
}

func TestA30_NewConsumerBorrowsASpareConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(20)
		requireAdmitted(t, strings.Repeat("y", 18)+"-", p.ask(t, "billing", 19)...)

		mail := p.ask(t, "mail", 2)
		requireAdmitted(t, "y--", slices.Concat(mail, p.ask(t, "stock", 1))...)

		p = newPool(20)
		for range 18 {
			p.begin(t, t.Context(), 2)
		}

		requireAdmitted(t, "-", p.request(t, &Request{Context: t.Context(), Consumer: "mail", Spare: 2}))
	})
}

// Whatever the order of events, a connection stays free, no consumer holds every slot, and a consumer
// without a slot never waits beside a free one.
func TestA30_RandomRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for size := 3; size <= 24; size += 3 {
			p := newPool(int64(size))
			random := rand.New(rand.NewPCG(1, uint64(size)))
			limit := new(Request).limitForPoolSize(size)
			p.ask(t, "idle", 1)[0].Release()

			var requests []*pending
			for range 300 {
				if i := random.IntN(len(requests) + size); i < len(requests) && requests[i].admitted.Load() {
					requests[i].Release()
					requests = slices.Delete(requests, i, i+1)
					synctest.Wait()
				} else {
					requests = append(requests, p.request(t, &Request{Context: t.Context(), Consumer: string("aaaabc"[random.IntN(6)]), Urgent: random.IntN(4) == 0}))
				}

				held := map[string]int{}
				total := 0
				for _, r := range requests {
					if r.admitted.Load() {
						held[r.Consumer]++
						total++
					}
				}

				require.LessOrEqual(t, total, limit)
				for _, r := range requests {
					require.Less(t, held[r.Consumer], limit)
					require.True(t, r.admitted.Load() || total == limit || (total == limit-1 && held[r.Consumer] > 0))
				}
			}
		}
	})
}
