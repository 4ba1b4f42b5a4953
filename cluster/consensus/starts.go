package consensus

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/durable"
)

// A voter has one vote. If it is cloned, or its platform restarts it at another site while it still runs at the first,
// it has two, and both sides of a network partition can have a majority. There are three defenses:
//
//   - Each start of a daemon has a number, which is stored in the log's directory and remembered by the other members.
//     A member that sees two starts of the same log notifies the earlier one, which stops taking part.
//   - A starting member announces itself to the others. If one of them can reach the same member at another address, it
//     reports that address, and the new instance exits.
//   - If the log's location has changed since the last start (Options.Location), the member takes no part until all other
//     voters have responded. While it can't reach one of them, it can't know whether the original is running on that
//     side.
//
// A VM that is restarted from its own mirrored disk sees an unchanged location. If the two sites are partitioned, this
// is indistinguishable from a normal restart, so such a member must be configured with Options.Movable.

var (
	// ErrCloned means that another instance of this member is running from the same log.
	ErrCloned = errors.New("this member is running twice")
	// ErrMoved means that this member's log was copied or moved, and it is not yet known whether the original is
	// running.
	ErrMoved = errors.New("this member's state was copied or moved")
)

const (
	startFile = "start.json"
	// movedCheckTimeout is how long one attempt waits for the other members, which may be starting too.
	movedCheckTimeout = 3 * time.Second
	// probeTimeout is the timeout for probing a member at its previous address. A caller whose state was moved waits
	// longer, so probeTimeoutMoved applies to it.
	probeTimeout      = 300 * time.Millisecond
	probeTimeoutMoved = 2 * time.Second
	// startOverlap is how long after a later start a message from an earlier one may still be in flight.
	startOverlap = 2 * time.Second
	// silenceTimeout is the longest that a running instance can be silent. Members contact each other every
	// peerPollInterval.
	silenceTimeout = 5 * peerPollInterval / 2
)

// Start identifies one start of a member's daemon with a given log.
type Start struct {
	Number uint64 `json:"number"`
	Mark   string `json:"mark"` // random, because clones may reach the same Number
}

func (s Start) after(o Start) bool {
	return s.Number > o.Number || s.Number == o.Number && s.Mark > o.Mark
}

// lastStart is the content of startFile in the log's directory.
type lastStart struct {
	Start
	Place string `json:"place,omitempty"`
}

func readStart(dir string) (last lastStart, err error) {
	b, err := os.ReadFile(filepath.Join(dir, startFile))
	if errors.Is(err, fs.ErrNotExist) {
		return last, nil // the first start, or stored before level 2
	}
	if err != nil {
		return last, fmt.Errorf("read the start counter: %w", err)
	}
	if json.Unmarshal(b, &last) != nil {
		return lastStart{}, nil //nolint:nilerr // as before the first start: the others know
	}
	return last, nil
}

func (s lastStart) write(dir string) error {
	b, err := json.Marshal(s)
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, startFile), append(b, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the start counter: %w", err)
	}
	return nil
}

func (s Start) next() Start {
	var nonce [8]byte
	rand.Read(nonce[:])
	return Start{s.Number + 1, hex.EncodeToString(nonce[:])}
}

// sameLocation compares two Options.Location values field by field. A field of "-" is unknown and matches anything.
func sameLocation(a, b string) bool {
	x, y := strings.Fields(a), strings.Fields(b)
	for i := range min(len(x), len(y)) {
		if x[i] != y[i] && x[i] != "-" && y[i] != "-" {
			return false
		}
	}
	return true
}

// recordStart increments and persists the start number, before this instance takes part in Raft.
func (n *Node) recordStart() error {
	previous, err := readStart(n.o.Dir)
	if err != nil {
		return err
	}
	n.start = previous.next()
	err = lastStart{n.start, n.o.Location}.write(n.o.Dir)
	if durable.IsNoSpace(err) {
		// Run without a start number, as older versions do. Starting matters more, because this member's vote may be
		// needed.
		n.log.Warn("a clone of this member would go undetected until its next start", zap.Error(err))
		n.start, err = Start{}, nil
	}
	return err
}

// checkWithPeers asks the other servers what they know about this voter, which is about to start with a log that ends at index
// last. reverted wraps ErrReverted, and is set if the log has lost entries. err is set if the voter must not take part
// now.
func (n *Node) checkWithPeers(id string, last uint64, servers []raft.Server) (reverted, err error) {
	previous, err := readStart(n.o.Dir)
	if err != nil {
		return nil, err
	}
	moved := previous.Number > 0 && (n.o.Movable || !sameLocation(previous.Place, n.o.Location))
	limit := startupCheckTimeout
	if moved {
		limit = movedCheckTimeout
		self := Status{RaftID: id}
		defer n.o.Port.ServeTemporarily(map[string]rpc.Handler{ // the others may be waiting for this member too
			"raft": func(context.Context, pki.Peer, []byte) (any, error) { return self, nil },
			"propose": func(context.Context, pki.Peer, []byte) (any, error) {
				return nil, &rpc.RPCError{Status: http.StatusMisdirectedRequest, Code: codeNotLeader, Message: errNotLeader.Error()}
			},
		})()
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	answered := map[string]bool{} // by Raft ID
	// ask queries the member at an address. voter is its Raft ID, or "" if that is unknown.
	ask := func(voter, at string) {
		st, failed := n.queryPeer(ctx, statusRequest{RaftID: id, Start: previous.Start, At: string(n.o.Self.raftAddress()), Moved: moved}, at, moved)
		if failed != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		voter = cmp.Or(voter, st.RaftID)
		answered[voter] = true
		name, _, _ := splitRaftID(voter)
		switch {
		case st.Elsewhere != "":
			err = fmt.Errorf("%w: %s also reaches it at %s. One of the two is a clone: switch it off. This one stays inactive while the other one runs", ErrCloned, name, st.Elsewhere)
		case st.Recalls > last:
			reverted = fmt.Errorf("%w: it ends with entry %d, and %s knows that entry %d was committed here", ErrReverted, last, at, st.Recalls)
		case st.Later != (Start{}) && st.LaterIs != laterGone:
			err = fmt.Errorf("%w, or was until just now: %s has seen its start number %d, and the last one from here was %d. Switch one of the two off. This one stays inactive while the other one runs", ErrCloned, name, st.Later.Number, previous.Number)
		case st.Later != (Start{}):
			reverted = fmt.Errorf("%w: its last start number from here was %d, but %s has seen %d", ErrReverted, previous.Number, name, st.Later.Number)
		}
	}
	for _, s := range servers {
		if string(s.ID) != id {
			wg.Go(func() { ask(string(s.ID), string(s.Address)) })
		}
	}
	// The others may have moved to new addresses too. Their old addresses are still queried above.
	if moved {
		for _, address := range n.o.Peers {
			if _, own := rpc.Split(string(n.o.Self.raftAddress())); address != own {
				wg.Go(func() { ask("", address) })
			}
		}
	}
	wg.Wait()
	var silent []string
	for _, s := range servers {
		if string(s.ID) != id && s.Suffrage == raft.Voter && !answered[string(s.ID)] {
			name, _, _ := splitRaftID(string(s.ID))
			silent = append(silent, name)
		}
	}
	if err == nil && moved && len(silent) > 0 {
		err = fmt.Errorf("%w: the original may still be running. It becomes active once these members have responded: %s. "+
			"If their addresses have changed, list them in `peers` of each member's configuration. If the original is permanently off, remove %s and restart this daemon",
			ErrMoved, strings.Join(silent, ", "), filepath.Join(n.o.Dir, startFile))
	}
	if err != nil {
		return nil, err
	}
	return reverted, nil
}

// queryPeer asks a member what it knows about this one. If untilAnswered is set, it retries until it gets a response or ctx
// is done.
func (n *Node) queryPeer(ctx context.Context, q statusRequest, at string, untilAnswered bool) (st Status, err error) {
	for {
		err = n.o.Client.Query(ctx, at, "raft", q, &st)
		if err == nil || !untilAnswered {
			return st, err
		}
		select {
		case <-ctx.Done():
			return st, err
		case <-time.After(8 * retryInterval):
		}
	}
}

// peerStarts holds the newest known start of each other member, by Raft ID.
type peerStarts struct {
	mu  sync.Mutex
	all map[string]peerStart
}

type peerStart struct {
	start    Start
	lastSeen time.Time // when this start was last reported
	// earlier is the last earlier start that was reported after this one, and since is when that first happened.
	earlier Start
	since   time.Time
}

// record records a start. If a later start of the same member is known, it returns that one.
func (m *peerStarts) record(id string, s Start, now time.Time) (later peerStart) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known, ok := m.all[id]
	switch {
	case s == (Start{}) || id == "": // the member could not store a start number
		return peerStart{}
	case ok && known.start.after(s):
		if known.earlier != s {
			known.earlier, known.since = s, now
			m.all[id] = known
		}
		return known
	case !ok || known.start != s:
		known = peerStart{start: s}
	}
	if m.all == nil || len(m.all) >= 4*maxMembers {
		m.all = map[string]peerStart{} // bound the map: every lost log leaves an unused ID behind
	}
	known.lastSeen = now
	m.all[id] = known
	return peerStart{}
}

// laterStartState is the state of a start that is later than the caller's.
type laterStartState string

const (
	laterRunning laterStartState = "runs" // it has been reported since the earlier start appeared
	laterGone    laterStartState = "gone" // it has been silent for silenceTimeout since then
	// The empty value means that there is no later start, or that its state is not known yet.
)

func (m peerStart) state(now time.Time) laterStartState {
	switch {
	case m.start == (Start{}):
	case m.lastSeen.After(m.since):
		return laterRunning
	case now.Sub(m.since) >= silenceTimeout:
		return laterGone
	}
	return ""
}

// observeStart records a start that a member reports, and returns any later start and its state. It calls Options.Cloned if
// both are running.
func (n *Node) observeStart(id string, s Start) (Start, laterStartState) {
	now := time.Now()
	m := n.peerStarts.record(id, s, now)
	state := m.state(now)
	if state == laterRunning && now.Sub(m.since) >= startOverlap {
		name, _, _ := splitRaftID(id)
		n.o.Cloned(name, fmt.Sprintf("%s is running twice from the same state: it was cloned, or started elsewhere while it ran. "+
			"Its start number %d is rejected, number %d has the vote. Switch one of the two off", name, s.Number, m.start.Number))
	}
	return m.start, state
}

// probeOldAddress probes a starting member's previous address, and returns that address if another instance is running
// there. vacated is true if no instance responds there any more.
func (n *Node) probeOldAddress(ctx context.Context, q statusRequest) (address string, vacated bool) {
	name, _, ok := splitRaftID(q.RaftID)
	if q.At == "" || !ok {
		return "", false
	}
	if q.Moved {
		n.o.Cloned(name, name+" may have been copied or moved: it has no vote until all other voters have responded to it. Its log explains what to do if one of them never will")
	}
	servers := n.servers()
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == q.RaftID })
	if i < 0 || string(servers[i].Address) == q.At {
		return "", false
	}
	limit := probeTimeout
	if q.Moved {
		limit = probeTimeoutMoved
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var st Status
	// An empty State means that the response came from the starting member itself.
	if n.o.Client.Query(ctx, string(servers[i].Address), "raft", statusRequest{}, &st) != nil || st.RaftID != q.RaftID || st.State == "" {
		return "", true
	}
	_, address = rpc.Split(string(servers[i].Address))
	_, copied := rpc.Split(q.At)
	n.log.Warn("a clone of a member was rejected", zap.String("member", name), zap.String("runs_at", address), zap.String("copy_at", copied))
	n.o.Cloned(name, fmt.Sprintf("%s runs at %s, and a clone of it was started at %s: the clone is rejected. Switch it off", name, address, copied))
	return address, false
}
