package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/addressbook"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// RecoverOrder is an operator's request to continue without members that will not come back.
type RecoverOrder struct {
	Lost     []string // names of the members that are given up
	Loss     string   // the operator's description of the accepted loss
	Operator string
	DryRun   bool // only check
}

// RecoverResult describes the state from which the cluster continues.
type RecoverResult struct {
	Member  string   `json:"member"` // the member whose Raft log is used
	GivenUp []string `json:"given_up"`
	// Powered lists those of GivenUp that refuse connections, and so are powered on. Guests may run there.
	Powered []string `json:"powered,omitempty"`
	Entry   uint64   `json:"entry"` // the last index in that log
	// Guests are those that had a copy on a member that was given up.
	Guests []RecoveredGuest `json:"guests"`
}

// RecoveredGuest is a guest as the surviving member knows it.
type RecoveredGuest struct {
	Name string         `json:"name"`
	Mode raftstate.Mode `json:"mode"`
	// Loss describes what it may have lost, and Next what happens to it.
	Loss string `json:"loss"`
	Next string `json:"next"`
}

// probeTimeout is how long a member has to respond before it counts as unreachable.
const probeTimeout = 3 * time.Second

// Recover restarts the cluster from this machine's state after a majority of voters is permanently lost. The daemon
// must not be running. The recovery is written to the event log first.
func Recover(ctx context.Context, cfg *config.Config, o RecoverOrder) (result *RecoverResult, err error) {
	id, err := pki.Load(cfg.PKIDir())
	if err != nil {
		return nil, err
	}
	if err := consensus.StoredRemoval(cfg.RaftDir()); errors.Is(err, consensus.ErrRemoved) {
		return nil, refuseRemoved(err)
	} else if err != nil {
		return nil, withAdvice(err)
	}
	log, err := logging.New("error", logging.Stderr())
	if err != nil {
		return nil, err
	}
	local, err := consensus.OpenOffline(cfg.RaftDir(), id.Role(), id.Name(), log)
	if errors.Is(err, consensus.ErrLocked) {
		return nil, fmt.Errorf("%w: %w; this machine's daemon must not be running: stop it, its guests keep running", errdefs.ErrRefused, err)
	}
	if err != nil {
		return nil, withAdvice(err)
	}
	defer func() { err = errors.Join(err, local.Close()) }()
	r, err := local.Summarize()
	if err != nil {
		return nil, err
	}
	answers, powered, err := probeMembers(ctx, id, cfg, r.Members)
	if err != nil {
		return nil, refuseRemoved(consensus.RecordRemoval(cfg.RaftDir(), err))
	}
	if r.Removed != nil {
		return nil, refuseRemoved(r.Removed)
	}
	if err := checkRecoverable(r, answers, id.Name(), o.Lost); err != nil {
		return nil, err
	}
	powered = slices.DeleteFunc(powered, func(name string) bool { return !slices.Contains(o.Lost, name) })
	result = &RecoverResult{Member: id.Name(), GivenUp: o.Lost, Powered: powered, Entry: r.Last, Guests: affectedGuests(r.Guests, o.Lost)}
	if o.DryRun {
		return result, nil
	}
	events, err := audit.OpenLimited(cfg.EventLog(), cfg.Name, audit.Limits{SegmentBytes: cfg.Events.SegmentBytes, KeepSegments: cfg.Events.KeepSegments})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, events.Close()) }()
	var off []string
	for _, m := range r.Members {
		if m.Role == pki.RoleHost && slices.Contains(o.Lost, m.Name) {
			off = append(off, m.Name)
		}
	}
	detail := map[string]any{
		"what": "go on without a majority", "given_up": o.Lost, "hosts_off": off, "accepted_loss": o.Loss, "entry": r.Last, "raft_term": r.LastTerm,
	}
	if err := logRecovery(ctx, events, o.Operator, detail, result.Guests); err != nil {
		return nil, fmt.Errorf("not done, because the event log can't be written: %w", err)
	}
	return result, local.Recover(o.Lost)
}

// guestsPerEvent keeps an event far below audit.MaxLine, however long the names are.
const guestsPerEvent = 40

// logRecovery logs the operation with the affected guests. Those that don't fit in the first event follow in further
// events.
func logRecovery(ctx context.Context, events *audit.Log, operator string, detail map[string]any, guests []RecoveredGuest) error {
	what := detail["what"]
	for i := 0; i == 0 || i < len(guests); i += guestsPerEvent {
		if i > 0 {
			detail = map[string]any{"what": fmt.Sprintf("%s: guests from number %d on", what, i+1)}
		}
		detail["guests"] = guests[i:min(i+guestsPerEvent, len(guests))]
		if err := events.Append(ctx, audit.Event{Kind: audit.Operator, Actor: operator, Detail: detail}); err != nil {
			return err
		}
	}
	return nil
}

// refuseRemoved returns the error for a recovery on a removed machine, which would create a second cluster.
func refuseRemoved(why error) error {
	return fmt.Errorf("%w: %w: the cluster can't be recovered from here. `pollux status` shows how this machine can rejoin", errdefs.ErrRefused, why)
}

// probeMembers queries the Raft status of every member that this machine knows of. answers omits only the unreachable
// ones: a member that changed its address, or that accepts the connection but can't respond, is included. powered lists
// the members that refuse connections. removed wraps consensus.ErrRemoved if one reports that this machine was removed.
func probeMembers(ctx context.Context, id *pki.Identity, cfg *config.Config, members []consensus.Member) (answers map[string]consensus.Status, powered []string, removed error) {
	client := rpc.NewClient(id)
	targets := map[string]bool{} // in the form of rpc.At
	for _, m := range members {
		targets[rpc.At(m.Name, m.ClusterAddress)] = true
	}
	if contacts, err := addressbook.Read(cfg.Contacts(), id); err == nil {
		client.Find = contacts.ClusterAddress
		for _, c := range contacts.Contacts() {
			targets[rpc.At(c.Name, c.ClusterAddress)] = true
		}
	}
	if c, err := pki.LoadCluster(cfg.PKIDir()); err == nil {
		for _, s := range c.Seeds {
			targets[rpc.At(s.Name, s.ClusterAddress)] = true
		}
	}
	for _, address := range cfg.Peers {
		targets[address] = true // any member at that address
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers = map[string]consensus.Status{}
	for at := range targets {
		name, address := rpc.Split(at)
		if name == id.Name() || address == cfg.ClusterAddress {
			continue
		}
		wg.Go(func() {
			var s consensus.Status
			err := client.Query(ctx, at, "raft", struct{}{}, &s)
			mu.Lock()
			defer mu.Unlock()
			if errors.Is(err, rpc.ErrNotSent) {
				if errors.Is(err, syscall.ECONNREFUSED) && name != "" && !slices.Contains(powered, name) {
					powered = append(powered, name)
				}
				return
			}
			if why := consensus.RemovalNotice(id, at, err); why != nil {
				removed = why
			}
			if name = cmp.Or(name, s.Name(), address); err == nil || answers[name].RaftID == "" {
				answers[name] = s
			}
		})
	}
	wg.Wait()
	slices.Sort(powered)
	return answers, powered, removed
}

// checkRecoverable returns an error if this member must not continue alone. answers has the other reachable members.
func checkRecoverable(r consensus.LogSummary, answers map[string]consensus.Status, self string, lost []string) error {
	is := func(name string) bool {
		_, answers := answers[name]
		return answers || name == self
	}
	voters, reachable := 0, 0
	for _, v := range r.Servers {
		if !v.Voter {
			continue
		}
		if voters++; is(v.Name) {
			reachable++
		}
	}
	if reachable > voters/2 {
		return fmt.Errorf("%w: %d of %d voters are reachable, including this one, which is a quorum: start the daemon, and remove lost members with `pollux member remove`", errdefs.ErrRefused, reachable, voters)
	}
	// A member that this machine can't reach may still reach the others.
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		known := slices.ContainsFunc(r.Members, func(m consensus.Member) bool { return m.Name == name })
		switch leader := answers[name].Leader; {
		case leader != "" && leader != self:
			return fmt.Errorf("%w: the cluster is running: %s responds, and %s is the leader. Start the daemon, and make sure that this machine can reach the others", errdefs.ErrRefused, name, leader)
		case !known:
			return fmt.Errorf("%w: the cluster has continued without this machine: %s responds, and is not in its log. Start the daemon, and it catches up", errdefs.ErrRefused, name)
		}
	}
	for _, name := range lost {
		switch {
		case name == self:
			return fmt.Errorf("%w: %s is this machine, from which the cluster is being recovered", errdefs.ErrRefused, name)
		case !slices.ContainsFunc(r.Members, func(m consensus.Member) bool { return m.Name == name }):
			return fmt.Errorf("%w: there is no member %q", errdefs.ErrRefused, name)
		case is(name):
			return fmt.Errorf("%w: %s is responding; only lost members can be given up", errdefs.ErrRefused, name)
		}
	}
	// An unreachable member may have continued with the others, and would bring back their decisions.
	for _, m := range r.Members {
		if !is(m.Name) && !slices.Contains(lost, m.Name) {
			return fmt.Errorf("%w: %s is not responding: bring it back, or give it up as well", errdefs.ErrRefused, m.Name)
		}
	}
	for name, s := range answers {
		if s.LastTerm > r.LastTerm || s.LastTerm == r.LastTerm && s.Last > r.Last {
			return fmt.Errorf("%w: %s has a newer log than this machine (entry %d, here %d): run the command there to lose less", errdefs.ErrRefused, name, s.Last, r.Last)
		}
	}
	return nil
}

// affectedGuests describes the guests that the loss of members affects.
func affectedGuests(guests []raftstate.Assignment, lost []string) []RecoveredGuest {
	all := []RecoveredGuest{}
	for _, a := range guests {
		gone := func(host string) bool { return slices.Contains(lost, host) }
		if !slices.ContainsFunc(a.Spec.Hosts, gone) {
			continue
		}
		g := RecoveredGuest{Name: a.Guest, Mode: a.ReportedMode(), Loss: "nothing, unless the others have decided something about it without this machine"}
		advice := fmt.Sprintf("`pollux guest start %s --accept-loss` starts it from another copy", textfmt.Shell(a.Guest))
		switch {
		case a.Runs() && gone(a.Primary.Host) && a.Mode == raftstate.Protected && !gone(a.Replica.Host):
			g.Loss = fmt.Sprintf("everything since %s continued solo, if the lost members allowed it to", a.Primary.Host)
			g.Next = fmt.Sprintf("%s takes over if it still has it in its memory; otherwise %s", a.Replica.Host, advice)
			if a.Mirrored {
				g.Next = fmt.Sprintf("it restarts on %s if its mirror is still running there; otherwise %s", a.Replica.Host, advice)
			}
		case a.Runs() && gone(a.Primary.Host), !a.Runs() && gone(a.CurrentDisk.Host):
			g.Loss = fmt.Sprintf("everything that is only on the disk of %s", a.CurrentDisk.Host)
			g.Next = advice
		case a.Runs():
			g.Next = fmt.Sprintf("it continues on %s", a.Primary.Host)
		default:
			g.Next = "it stays stopped"
		}
		all = append(all, g)
	}
	return all
}
