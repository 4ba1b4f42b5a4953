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
	// normalWait is the longest that a long poll waits for a change.
	normalWait = 2500 * time.Millisecond
	// urgentWait replaces normalWait while a guest lacks its replica, so that a lost host is soon passed over.
	urgentWait = 500 * time.Millisecond
	// urgentRetryDelay is the delay in that case after a request that failed, or was answered without waiting.
	urgentRetryDelay = 250 * time.Millisecond
)

// interest is what a host wants to learn from another member.
type interest struct {
	guests []string
	terms  []raftstate.Term // of the guests; a report from an earlier term is of little use
	urgent bool             // one of them runs here without a replica, or waits for its mirror to start
}

func (i interest) equal(o interest) bool {
	return i.urgent == o.urgent && slices.Equal(i.guests, o.guests) && slices.Equal(i.terms, o.terms)
}

// interests returns a host's interests in other hosts, given the guests that list it. The two hosts of a protected
// guest follow each other. Until it is protected, all of its hosts do: any of them may become its replica, or be passed
// over.
func interests(self string, guests iter.Seq[*raftstate.Assignment]) map[string]interest {
	all := map[string]interest{}
	for a := range guests {
		hosts := a.Spec.Hosts
		switch {
		case !a.Runs() && a.Desired != raftstate.DesiredRunning && !a.HasOneCopy():
			continue
		case a.Mode == raftstate.Protected && !a.IsGone(a.Primary) && !a.IsGone(a.Replica):
			if hosts = []string{a.Primary.Host, a.Replica.Host}; !slices.Contains(hosts, self) {
				continue
			}
		}
		urgent := a.Mode == raftstate.Solo && a.Primary.Host == self || a.WantsSecondDisk() && a.Desired == raftstate.DesiredRunning
		for _, host := range hosts {
			if i := all[host]; host != self {
				all[host] = interest{append(i.guests, a.Guest), append(i.terms, a.Term), i.urgent || urgent}
			}
		}
	}
	return all
}

// interests returns this member's interests. A guest's protection also depends on the voters, which an overseer polls
// anyway.
func (r *Reports) interests() map[string]interest {
	all := interests(r.Name, r.client.node.GuestsOf(r.Name))
	if overseers := r.client.node.Monitors(); !slices.Contains(overseers, r.Name) {
		for _, name := range overseers {
			if _, shares := all[name]; !shares {
				all[name] = interest{} // only for its liveness
			}
		}
	}
	return all
}

// follow long-polls a member for reports on some guests, until ctx or wanted ends. The member responds on every change,
// and periodically. notify gets each changed report, or nil if the member does not respond. A request in flight when
// wanted ends runs to completion, because cancelling it would cost the connection.
func (r *Reports) follow(ctx, wanted context.Context, member string, i interest, notify func(*HostInfo)) {
	q, pause := Query{Part: true, Guests: i.guests, Wait: min(r.Standby/4, normalWait)}, min(r.Standby/4, ResponseTimeout)
	if i.urgent {
		q.Wait, pause = min(q.Wait, urgentWait), urgentRetryDelay
	}
	var last HostInfo
	for wanted.Err() == nil {
		timeout := ResponseTimeout
		if q.Known != "" {
			timeout += q.Wait + q.Wait/4
		}
		info, asked, err := r.query(ctx, member, q, timeout)
		switch {
		case err != nil || info.Part == nil:
			q.Known = ""
			notify(nil)
			throttle.Sleep(wanted, pause)
		default:
			news := info.Part.Version != q.Known
			if q.Known, last.Wall = info.Part.Version, info.Wall; news {
				last = info
			}
			r.cache.storePartial(last, i.guests, asked.Add(min(info.Part.After, time.Since(asked))))
			if news {
				notify(&info)
			}
		}
	}
}
