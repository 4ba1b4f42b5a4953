package peers

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// waitCalm is how long a question waits for news at most.
	waitCalm = 2500 * time.Millisecond
	// waitUrgent is the same while a guest lacks its replica. So a host that is lost is soon passed over.
	waitUrgent = 500 * time.Millisecond
	// pollUrgent is the pause then after a question that has failed, or that was answered without a wait.
	pollUrgent = 250 * time.Millisecond
)

// interest is what a host wants to hear of another member.
type interest struct {
	guests []string
	terms  []raftstate.Term // of the guests: what was said in an earlier one is of little use
	urgent bool             // one of them runs here without a replica
}

func (i interest) equal(o interest) bool {
	return i.urgent == o.urgent && slices.Equal(i.guests, o.guests) && slices.Equal(i.terms, o.terms)
}

// interests are those of a host in the others, by the guests that list it. The two hosts of a protected guest follow each other. Until it is protected,
// all of its hosts do: any of them may become its replica, or be passed over.
func interests(self string, guests iter.Seq[*raftstate.Assignment]) map[string]interest {
	all := map[string]interest{}
	for a := range guests {
		hosts := a.Spec.Hosts
		switch {
		case !a.Runs() && a.Desired != raftstate.DesiredRunning:
			continue
		case a.Mode == raftstate.Protected && !a.IsGone(a.Primary) && !a.IsGone(a.Replica):
			if hosts = []string{a.Primary.Host, a.Replica.Host}; !slices.Contains(hosts, self) {
				continue
			}
		}
		for _, host := range hosts {
			if i := all[host]; host != self {
				all[host] = interest{append(i.guests, a.Guest), append(i.terms, a.Term), i.urgent || a.Mode == raftstate.Solo && a.Primary.Host == self}
			}
		}
	}
	return all
}

// interests are those of this member. Whether a guest is protected depends on the voters as well, whom an overseer hears anyway.
func (r *Reports) interests() map[string]interest {
	all := interests(r.Name, r.client.node.GuestsOf(r.Name))
	if some := r.client.node.Overseers(); !slices.Contains(some, r.Name) {
		for _, name := range some {
			if _, shares := all[name]; !shares {
				all[name] = interest{} // for its signs of life
			}
		}
	}
	return all
}

// follow has a member tell of some guests, whenever there is news and from time to time, until ctx or wanted ends. told gets the news, or nil when
// the member does not answer. A question that is under way when wanted ends is left to its answer: to break it off would cost the connection.
func (r *Reports) follow(ctx, wanted context.Context, member string, i interest, told func(*HostInfo)) {
	q, pause := Question{Part: true, Guests: i.guests, Wait: min(r.Standby/4, waitCalm)}, min(r.Standby/4, AnswerTime)
	if i.urgent {
		q.Wait, pause = min(q.Wait, waitUrgent), pollUrgent
	}
	var last HostInfo
	for wanted.Err() == nil {
		patience := AnswerTime
		if q.Known != "" {
			patience += q.Wait + q.Wait/4
		}
		info, asked, err := r.put(ctx, member, q, patience)
		switch {
		case err != nil || info.Part == nil:
			q.Known = ""
			told(nil)
			throttle.Sleep(wanted, pause)
		default:
			news := info.Part.Version != q.Known
			if q.Known, last.Wall = info.Part.Version, info.Wall; news {
				last = info
			}
			r.heard.heardOf(last, i.guests, asked.Add(min(info.Part.After, time.Since(asked))))
			if news {
				told(&info)
			}
		}
	}
}
