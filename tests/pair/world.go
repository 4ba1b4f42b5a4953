package pair

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

const (
	guestName = "g"
	silence   = ipc.DefaultSilence
)

// world is one schedule's. Its mutex is a leaf: nothing else is locked under it.
type world struct {
	seed  uint64
	start time.Time
	log   *zap.Logger
	fs    *shim.FS
	dir   string // where it is mounted
	names []string
	hosts map[string]*host
	net   *network
	calm  chan struct{} // closed when all is to be well
	over  chan struct{}

	last   atomic.Uint64 // number of a guest state, a process, or a command
	mute   atomic.Bool   // Raft has no majority
	leader raft

	undo    sync.WaitGroup // what ends with the schedule
	resting atomic.Bool    // the guest does nothing
	hurts   bool           // pages of memory are damaged in this schedule
	// startsMirrored enables seePair, which needs both hosts to be up.
	startsMirrored bool
	quiet          bool      // nothing goes wrong by itself
	mistake        mistake   // that is made on purpose
	syncPages      int       // that are copied with one epoch
	twoLinks       bool      // between the hosts
	hardware       *hardware // nil: latencies and the guest's steps are random
	client         client
	mode           raftstate.OutputMode // the guest's

	mu      sync.Mutex
	story   []line
	failed  *violation // the first
	counts  map[string]int
	procs   map[raftstate.ProcessID]*process
	life                                 // the guest's present one
	unheard []life                       // earlier lives, if this one began by a forced start or on a mirror and has had no output yet
	former  map[uint64]*guestState       // of all lives that are over
	restart restart                      // the newest failover to a mirror
	mayBoot map[raftstate.ProcessID]bool // got the guest by a start, or by the failover of a mirrored guest
	highest raftstate.Term               // of any guest of the name
	rewound raftstate.ProcessID          // that was force-started from whatever its disks hold
}

// mistake is one of the machine's, to show that the checks find it.
type mistake int

const (
	noMistake   mistake = iota
	lostPage            // a page that was written is not captured
	earlyOutput         // the guest's output is released at once
	emptySync           // the guest's flush is acknowledged, though its disk is not durable
)

// violation is a broken rule.
type violation struct{ rule, what string }

type line struct {
	at     time.Duration
	format string
	args   []any
}

func (l line) String() string {
	return fmt.Sprintf("%10.3f ms  ", float64(l.at)/1e6) + fmt.Sprintf(l.format, l.args...)
}

func newWorld(seed uint64, fs *shim.FS, dir string) *world {
	w := &world{
		seed: seed, syncPages: usedPages, start: time.Now(), log: zap.NewNop(), fs: fs, dir: dir, names: []string{"a", "b", "c"}, hosts: map[string]*host{}, calm: make(chan struct{}), over: make(chan struct{}),
		counts: map[string]int{}, procs: map[raftstate.ProcessID]*process{}, life: newLife(), mayBoot: map[raftstate.ProcessID]bool{}, former: map[uint64]*guestState{},
	}
	w.client.last = w.start
	w.leader.state = raftstate.NewState()
	w.net = &network{w: w, cut: map[[2]string]bool{}, conns: map[*conn]bool{}}
	for _, name := range w.names {
		h := &host{w: w, name: name, disks: fs.NewVolume(dir), state: raftstate.NewState(), nudged: make(chan struct{}, 1), sentPeers: map[raftstate.ProcessID]ipc.Peer{}, unwanted: map[raftstate.ProcessID]time.Time{}}
		h.up.Store(true)
		h.member.Store(name != "c")
		w.hosts[name] = h
	}
	return w
}

func (w *world) dice(purpose string, number uint64) *dice { return newDice(w.seed, purpose, number) }

// now is the hosts' clock, which counts from before the schedule.
func (w *world) now() time.Duration { return time.Hour + time.Since(w.start) }

func (w *world) trace(format string, args ...any) {
	for i, a := range args { // as it is now
		if s, ok := a.(fmt.Stringer); ok {
			args[i] = s.String()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.story = append(w.story, line{time.Since(w.start), format, args})
}

// violation notes a broken rule. The schedule ends with the first.
func (w *world) violation(rule, format string, args ...any) {
	w.trace("VIOLATION ("+rule+"): "+format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed == nil {
		w.failed = &violation{rule, fmt.Sprintf(format, args...)}
	}
}

func (w *world) broken() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed != nil
}

func (w *world) count(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[what]++
}

// traceTail returns the last lines of the trace.
func (w *world) traceTail(lines int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var b strings.Builder
	for _, l := range w.story[max(0, len(w.story)-lines):] {
		fmt.Fprintln(&b, l)
	}
	return b.String()
}

func (w *world) incarnation() raftstate.Incarnation { return raftstate.Incarnation(w.last.Add(1)) }
func (w *world) id() string                         { return fmt.Sprint("c", w.last.Add(1)) }

func (w *world) process(p raftstate.ProcessID) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.procs[p]
}

func (w *world) joins(p *process) {
	w.trace("%v is there (for a cold start: %v)", p, p.cold)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.procs[p.processID] = p
}

// all are the processes that were ever started, in the order of their start.
func (w *world) all() []*process {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := make([]*process, 0, len(w.procs))
	for _, p := range w.procs {
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b *process) int { return int(a.processID.Incarnation) - int(b.processID.Incarnation) })
	return all
}

// noted is what goes into a host's event log.
func (w *world) noted(p *process, kind audit.Kind, detail map[string]any) {
	w.trace("%v logs %s %v", p, string(kind), fmt.Sprint(detail))
	if kind == audit.Heal {
		w.count("repairs logged")
	}
}

// chosen is where a replica of the guest is wanted.
func (w *world) chosen(a raftstate.Assignment) string {
	for _, name := range a.Spec.Hosts {
		if name != a.Primary.Host && w.hosts[name].member.Load() {
			return name
		}
	}
	return ""
}

// waits reports whether the process is a replica, or may become one.
func (p *process) waits() bool {
	state, _, _ := p.roles.Side().State()
	return slices.Contains([]replicafsm.State{replicafsm.Waiting, replicafsm.Syncing, replicafsm.Replica, replicafsm.Promoting}, state)
}

// used reports whether it has had a role.
func (p *process) used() bool {
	state, _, _ := p.roles.Side().State()
	if state != replicafsm.Waiting {
		p.wasUsed.Store(true)
	}
	return p.wasUsed.Load()
}

// peer is the replica of a guest, or the process that is to become it.
func (w *world) peerOf(a raftstate.Assignment) ipc.Peer {
	for _, name := range a.Spec.Hosts {
		if name == a.Primary.Host || !w.hosts[name].isUp() {
			continue
		}
		for _, p := range w.hosts[name].living() {
			if a.Mode == raftstate.Protected && p.processID != a.Replica || a.Mode == raftstate.Solo && !p.waits() {
				continue
			}
			peer := ipc.Peer{ProcessID: p.processID, Address: p.processID.String(), SupportsLockstep: true, Health: true, Patches: true, Queries: true, Mirrors: true, Staged: true, Bulk: true, History: true}
			if w.twoLinks {
				peer.ExtraAddresses = []string{peer.Address + "/spare"}
			}
			return peer
		}
	}
	return ipc.Peer{}
}
