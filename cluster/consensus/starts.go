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

// A voter has one vote. Where its machine is copied, or its platform starts it again in another room while it still runs in the first,
// there are two: both halves of a cluster that is cut in the middle have a majority then. Three things stand against that:
//
//   - Each start of a daemon has a number, which its log's directory keeps and the other members remember. Who meets two starts of one log
//     tells the earlier one, and that takes part no more.
//   - A member that starts says so to the others. One of them that reaches the same member elsewhere says where, and the new one ends.
//   - A log that lies in another place than at its last start (Options.Place) takes no part before all other voters have answered that:
//     who is cut off from one of them can't know whether the original runs there.
//
// A virtual machine that is started again from its own, mirrored disk lies where it lay. Between two rooms that don't reach each other
// nobody can tell that from a restart, so such a member has to be told (Options.Movable).

var (
	// ErrCopied says that this member runs elsewhere as well, from the same log.
	ErrCopied = errors.New("this member is running twice")
	// ErrMoved says that this member's log was copied or moved, and that it is not known yet whether the original runs.
	ErrMoved = errors.New("this member's state was copied or moved")
)

const (
	startFile = "start.json"
	// settleTime is how long others are waited for at one go. They may be starting, too.
	settleTime = 3 * time.Second
	// liveTime is how long a member may take to show that it runs where it was. A copy asks with more patience, and gets it.
	liveTime      = 300 * time.Millisecond
	liveTimeMoved = 2 * time.Second
	// overlap is how long after a later start a word of an earlier one may have been on its way.
	overlap = 2 * time.Second
	// goneAfter is how long a start that runs may be silent at most. Members talk every warmEvery.
	goneAfter = 5 * warmEvery / 2
)

// Start is one start of a member's daemon with its log.
type Start struct {
	Number uint64 `json:"number"`
	Mark   string `json:"mark"` // a random one: copies may count alike
}

func (s Start) after(o Start) bool {
	return s.Number > o.Number || s.Number == o.Number && s.Mark > o.Mark
}

// lastStart is what the directory of a log keeps.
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
	var mark [8]byte
	rand.Read(mark[:])
	return Start{s.Number + 1, hex.EncodeToString(mark[:])}
}

// samePlace compares two places, word by word. A word that is "-" was not to be found out.
func samePlace(a, b string) bool {
	x, y := strings.Fields(a), strings.Fields(b)
	for i := range min(len(x), len(y)) {
		if x[i] != y[i] && x[i] != "-" && y[i] != "-" {
			return false
		}
	}
	return true
}

// begin notes that this start takes part from now on.
func (n *Node) begin() error {
	was, err := readStart(n.o.Dir)
	if err != nil {
		return err
	}
	n.start = was.next()
	err = lastStart{n.start, n.o.Place}.write(n.o.Dir)
	if durable.NoRoom(err) {
		// It has no number then, as with a program that knows of none. To start matters more: its vote may be needed.
		n.log.Warn("a clone of this member would go undetected until its next start", zap.Error(err))
		n.start, err = Start{}, nil
	}
	return err
}

// recall asks the others what they know of this voter, which is about to start with a log that goes up to entry last. reverted, which wraps
// ErrReverted, says that this log has forgotten something. Any other error says that it must take no part now.
func (n *Node) recall(id string, last uint64, servers []raft.Server) (reverted, err error) {
	was, err := readStart(n.o.Dir)
	if err != nil {
		return nil, err
	}
	moved := was.Number > 0 && (n.o.Movable || !samePlace(was.Place, n.o.Place))
	limit := recallTime
	if moved {
		limit = settleTime
		self := Status{RaftID: id}
		defer n.o.Port.Meanwhile(map[string]rpc.Handler{ // the others may be in the same position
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
	answered := map[string]bool{} // by Raft id
	// ask asks the voter of an id, or whoever is at an address.
	ask := func(voter, at string) {
		st, failed := n.askOf(ctx, statusQuestion{RaftID: id, Start: was.Start, At: string(n.o.Self.at()), Moved: moved}, at, moved)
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
			err = fmt.Errorf("%w: %s also reaches it at %s. One of the two is a clone: switch it off. This one stays inactive while the other one runs", ErrCopied, name, st.Elsewhere)
		case st.Recalls > last:
			reverted = fmt.Errorf("%w: it ends with entry %d, and %s knows that entry %d was committed here", ErrReverted, last, at, st.Recalls)
		case st.Later != (Start{}) && st.LaterIs != laterGone:
			err = fmt.Errorf("%w, or was until just now: %s has seen its start number %d, and the last one from here was %d. Switch one of the two off. This one stays inactive while the other one runs", ErrCopied, name, st.Later.Number, was.Number)
		case st.Later != (Start{}):
			reverted = fmt.Errorf("%w: its last start number from here was %d, but %s has seen %d", ErrReverted, was.Number, name, st.Later.Number)
		}
	}
	for _, s := range servers {
		if string(s.ID) != id {
			wg.Go(func() { ask(string(s.ID), string(s.Address)) })
		}
	}
	if moved { // the others may have been, too, and to other addresses. Where the originals are is asked all the same
		for _, address := range n.o.Peers {
			if _, own := rpc.Split(string(n.o.Self.at())); address != own {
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

// askOf asks a member what it knows of this one, once or until there is an answer.
func (n *Node) askOf(ctx context.Context, q statusQuestion, at string, untilAnswered bool) (st Status, err error) {
	for {
		err = n.o.Client.Ask(ctx, at, "raft", q, &st)
		if err == nil || !untilAnswered {
			return st, err
		}
		select {
		case <-ctx.Done():
			return st, err
		case <-time.After(8 * retry):
		}
	}
}

// met are the newest starts of other members that this one has heard of, by Raft id.
type met struct {
	mu  sync.Mutex
	all map[string]meeting
}

type meeting struct {
	start Start
	heard time.Time // last
	// rival is the last earlier start that spoke after this one, since for how long it has.
	rival Start
	since time.Time
}

// note takes a start down, and returns the later one that is known, if there is one.
func (m *met) note(id string, s Start, now time.Time) (later meeting) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known, ok := m.all[id]
	switch {
	case s == (Start{}) || id == "": // until level 2: a member may tell of none
		return meeting{}
	case ok && known.start.after(s):
		if known.rival != s {
			known.rival, known.since = s, now
			m.all[id] = known
		}
		return known
	case !ok || known.start != s:
		known = meeting{start: s}
	}
	if m.all == nil || len(m.all) >= 4*membersMax {
		m.all = map[string]meeting{} // ids come and go with lost logs
	}
	known.heard = now
	m.all[id] = known
	return meeting{}
}

// standing is what is known of a later start than the one that asks.
type standing string

const (
	laterRuns standing = "runs" // it has spoken since the earlier one turned up
	laterGone standing = "gone" // it should have spoken, and has not
	// "": there is no later one, or one can't say yet
)

func (m meeting) standing(now time.Time) standing {
	switch {
	case m.start == (Start{}):
	case m.heard.After(m.since):
		return laterRuns
	case now.Sub(m.since) >= goneAfter:
		return laterGone
	}
	return ""
}

// hears notes a start that a member tells of, and has people told where a later one runs, too.
func (n *Node) hears(id string, s Start) (Start, standing) {
	now := time.Now()
	m := n.met.note(id, s, now)
	how := m.standing(now)
	if how == laterRuns && now.Sub(m.since) >= overlap {
		name, _, _ := splitRaftID(id)
		n.o.Copied(name, fmt.Sprintf("%s is running twice from the same state: it was cloned, or started elsewhere while it ran. "+
			"Its start number %d is rejected, number %d has the vote. Switch one of the two off", name, s.Number, m.start.Number))
	}
	return m.start, how
}

// elsewhere looks for a member that is just being started where it was until now: the address at which it runs there, if it does. left:
// nobody answers there any more.
func (n *Node) elsewhere(ctx context.Context, q statusQuestion) (address string, left bool) {
	name, _, ok := splitRaftID(q.RaftID)
	if q.At == "" || !ok {
		return "", false
	}
	if q.Moved {
		n.o.Copied(name, name+" may have been copied or moved: it has no vote until all other voters have responded to it. Its log explains what to do if one of them never will")
	}
	servers := n.servers()
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == q.RaftID })
	if i < 0 || string(servers[i].Address) == q.At {
		return "", false
	}
	limit := liveTime
	if q.Moved {
		limit = liveTimeMoved
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var st Status
	if n.o.Client.Ask(ctx, string(servers[i].Address), "raft", statusQuestion{}, &st) != nil || st.RaftID != q.RaftID || st.State == "" { // the last is the asker itself
		return "", true
	}
	_, address = rpc.Split(string(servers[i].Address))
	_, copied := rpc.Split(q.At)
	n.log.Warn("a clone of a member was rejected", zap.String("member", name), zap.String("runs_at", address), zap.String("copy_at", copied))
	n.o.Copied(name, fmt.Sprintf("%s runs at %s, and a clone of it was started at %s: the clone is rejected. Switch it off", name, address, copied))
	return address, false
}
