package epochs

import "time"

// gathering is the time after replies have left in which waiting output ends no epoch, because more of it is about to come. Otherwise an
// epoch would end with the few requests that had come before. It would cost as much as one with all, and the others would wait for the next.
type gathering struct {
	on      bool
	began   time.Duration
	replied time.Duration // when the guest last did
}

// gatherEpochs is how many times as long as output waits for its epoch anyway it may wait for replies that keep coming.
const gatherEpochs = 4

// Gathers reports whether the engine calls Gather when replies are about to leave: where all share one processor, and where the link is long.
func (p *Policy) Gathers() bool { return p.OneProcessor || p.far() }

// Gather is called when replies are about to leave: whoever gets them goes on first. It returns after how long the engine calls GatherOn.
func (p *Policy) Gather(now time.Duration) time.Duration {
	p.gather = gathering{on: true, began: now}
	return p.company()
}

// GatherOn returns after how long it is to be called again, or 0 where the gathering is over.
//
// A lone processor serves the clients one after the other, and an epoch in between would only keep it from that. So it goes on while their
// replies keep coming. Where they don't, the other clients think, or wait for a lock that an answered one holds.
func (p *Policy) GatherOn(now time.Duration) time.Duration {
	g := &p.gather
	end := min(g.replied+p.company()/2, g.began+min(gatherEpochs*p.delay, soonMost))
	if g.on = g.on && p.OneProcessor && now < end; !g.on {
		return 0
	}
	return end - now
}

// Gathering reports that waiting output ends no epoch just now.
func (p *Policy) Gathering() bool { return p.gather.on }

// Gathered ends what Gather has begun, once all clients have been answered again (Senders.AllAnswered).
func (p *Policy) Gathered() { p.gather.on = false }
