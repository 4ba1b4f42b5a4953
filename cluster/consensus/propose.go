package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var (
	// ErrUnknown means that the command may or may not have been committed, and may still be committed later.
	ErrUnknown = errors.New("the outcome is unknown")
	// ErrNoQuorum means that the command was definitely not submitted, because no leader accepted it.
	ErrNoQuorum = errors.New("no quorum: no cluster leader is reachable")
	// ErrForbidden means that the member is not authorized to propose the command. It was not submitted.
	ErrForbidden = errors.New("forbidden")
)

// errNotLeader means that a member did not submit the entry, because it is not the leader.
var errNotLeader = errors.New("not the leader")

const (
	purposePropose = "pollux propose 1"
	// hopsMax limits the number of members that a proposal passes through on its way to the leader.
	hopsMax = 2
	// stagger is the delay before the next route is tried in parallel.
	stagger = 120 * time.Millisecond
	retry   = 25 * time.Millisecond
)

// proposal is a signed entry in transit to the leader.
type proposal struct {
	Signed pki.Signed `json:"signed"`
	Via    []string   `json:"via,omitempty"` // names of the members that it has passed through
	// TimeoutMs is the time left until the proposer's deadline.
	TimeoutMs int64 `json:"timeout_ms"`
	// User is the signature of the user who requested the entry; see signAsUser.
	User *auth.Signed `json:"user,omitempty"`
}

func encodeEntry(e entry) ([]byte, error) {
	if need := e.need(); need > 1 {
		e.Level = need
	}
	b, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode a log entry: %w", err)
	}
	if len(b) > maxEntryBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d are possible", errEntry, len(b), maxEntryBytes)
	}
	return b, nil
}

// Propose submits a command and waits for its verdict, for at most the proposal timeout. Its errors wrap ErrUnknown,
// ErrNoQuorum or ErrForbidden. The command may be proposed again with the same ID.
func (n *Node) Propose(ctx context.Context, cmd raftstate.Command) (raftstate.Verdict, error) {
	cmd.Reason = raftstate.ShortReason(cmd.Reason)
	return n.submit(ctx, entry{Command: &cmd})
}

// Issue records a certificate for a member. Call it before handing the certificate out, so that the cluster can revoke
// every certificate that exists.
func (n *Node) Issue(ctx context.Context, name, serial string) (raftstate.Verdict, error) {
	return n.submit(ctx, entry{Issue: &certificate{Name: name, Serial: serial}})
}

// deliver sends an entry to the leader and waits for its verdict.
func (n *Node) deliver(ctx context.Context, e entry) (raftstate.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, n.o.Timeouts.Propose.D())
	defer cancel()
	n.awaitFirst(ctx, e)
	if refused := n.tooNew(e); refused != "" {
		return raftstate.Verdict{Reason: refused}, nil
	}
	b, err := encodeEntry(e)
	if err != nil {
		return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	signed, err := n.o.Identity.Sign(purposePropose, b)
	if err != nil {
		return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	ctx = n.shows(ctx, signed)
	unknown := false
	for {
		v, err := n.pass(ctx, signed, nil)
		switch {
		case err == nil, errors.Is(err, ErrForbidden):
			return v, err
		case errors.Is(err, ErrUnknown):
			// It is safe to resend over another route, because the state machine detects duplicates.
			unknown = true
		}
		select {
		case <-ctx.Done():
			if unknown {
				return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrUnknown, err)
			}
			return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrNoQuorum, err)
		case <-time.After(retry):
		}
	}
}

// pass submits an entry locally if this member is the leader. Otherwise it forwards the entry: first to the leader, and
// after a delay also to other members that may reach the leader. The first verdict wins.
func (n *Node) pass(ctx context.Context, s pki.Signed, via []string) (raftstate.Verdict, error) {
	if n.raft.State() == raft.Leader {
		v, err := n.apply(ctx, s)
		if !errors.Is(err, errNotLeader) {
			return v, err
		}
	}
	if len(via) >= hopsMax {
		return raftstate.Verdict{}, errNotLeader
	}
	ways := n.ways(via)
	if len(ways) == 0 {
		return raftstate.Verdict{}, fmt.Errorf("%w, and no other member is known", errNotLeader)
	}
	return n.firstVerdict(ctx, ways, s, via)
}

// firstVerdict tries the routes until one returns a verdict or all have failed.
//
// A request to a leader that has lost power neither completes nor fails. So while a request is outstanding and no
// untried route is left, firstVerdict also tries any newly elected leader. A failover then waits only for the election,
// not for ctx to expire.
func (n *Node) firstVerdict(ctx context.Context, ways []string, s pki.Signed, via []string) (raftstate.Verdict, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type outcome struct {
		way string
		v   raftstate.Verdict
		err error
	}
	outcomes, over := make(chan outcome), make(chan struct{})
	defer close(over)
	open := make(map[string]bool)
	try := func(way string) {
		open[way] = true
		go func() {
			o := outcome{way: way}
			if name, _ := rpc.Split(way); name == n.o.Self.Name {
				o.v, o.err = n.apply(ctx, s)
			} else {
				o.v, o.err = n.hand(ctx, way, s, via)
			}
			select {
			case outcomes <- o:
			case <-over:
			}
		}()
	}
	failed := errNotLeader
	for transferDelay := ctx.Done(); len(ways) > 0 || len(open) > 0; {
		if len(open) == 0 {
			try(ways[0])
			ways = ways[1:]
		}
		var next, look <-chan time.Time
		switch {
		case len(ways) > 0:
			next = time.After(stagger)
		case transferDelay != nil:
			look = time.After(retry)
		}
		select {
		case o := <-outcomes:
			delete(open, o.way)
			if o.err == nil || errors.Is(o.err, ErrForbidden) {
				return o.v, o.err
			}
			if !errors.Is(failed, ErrUnknown) {
				failed = o.err
			}
		case <-next:
			try(ways[0])
			ways = ways[1:]
		case <-look:
			leader := n.leaderAt()
			if name, _ := rpc.Split(leader); leader != "" && !open[leader] && !slices.Contains(via, name) {
				try(leader)
			}
		case <-transferDelay:
			// Try no more routes, but wait for the outstanding requests. They end with the same context, and only they
			// know whether their member may have received the entry.
			transferDelay, ways = nil, nil
		}
	}
	return raftstate.Verdict{}, failed
}

// leaderAt returns the leader's address in the format of rpc.At, or "" if no leader is known.
func (n *Node) leaderAt() string {
	_, leader := n.raft.LeaderWithID()
	for _, s := range n.servers() {
		if s.ID == leader {
			return string(s.Address)
		}
	}
	return ""
}

// ways returns the members to try, in the format of rpc.At, with the leader first.
func (n *Node) ways(via []string) []string {
	var ways []string
	add := func(at string) {
		name, _ := rpc.Split(at)
		if name == n.o.Self.Name || slices.Contains(via, name) || slices.Contains(ways, at) {
			return
		}
		ways = append(ways, at)
	}
	if leader := n.leaderAt(); leader != "" {
		add(leader)
	}
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			add(string(s.Address))
		}
	}
	if len(ways) == 0 && len(via) == 0 {
		for _, s := range n.o.Seeds {
			add(rpc.At(s.Name, s.ClusterAddress))
		}
	}
	return ways
}

// hand forwards an entry to another member and translates the response. Any uncertain outcome becomes ErrUnknown.
func (n *Node) hand(ctx context.Context, at string, s pki.Signed, via []string) (raftstate.Verdict, error) {
	left := n.o.Timeouts.Propose.D()
	if d, ok := ctx.Deadline(); ok {
		left = time.Until(d)
	}
	q := proposal{Signed: s, Via: append(slices.Clone(via), n.o.Self.Name), TimeoutMs: left.Milliseconds(), User: shown(ctx)}
	var v raftstate.Verdict
	err := n.ObserveError(at, n.o.Client.Call(ctx, at, "propose", q, &v))
	if err == nil {
		return v, nil
	}
	var e *rpc.RPCError
	switch {
	case errors.Is(err, rpc.ErrNotSent):
		return v, fmt.Errorf("%w: %w", errNotLeader, err)
	case errors.As(err, &e) && e.Code == codeNotLeader:
		return v, fmt.Errorf("%s: %w", at, errNotLeader)
	case errors.As(err, &e) && e.Code == codeForbidden:
		return v, fmt.Errorf("%w: %s", ErrForbidden, e.Message)
	}
	return v, fmt.Errorf("%w: %w", ErrUnknown, err)
}

const (
	codeNotLeader = "not_leader"
	codeForbidden = "forbidden"
	codeUnknown   = "unknown"
)

// handlePropose is the RPC handler for proposals sent by forward.
func (n *Node) answerPropose(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q proposal
	if err := json.Unmarshal(body, &q); err != nil || q.TimeoutMs < 0 || len(q.Via) > hopsMax {
		return nil, &rpc.RPCError{Status: http.StatusBadRequest, Code: codeForbidden, Message: "invalid proposal"}
	}
	left := min(time.Duration(q.TimeoutMs)*time.Millisecond, 10*n.o.Timeouts.Propose.D())
	ctx, cancel := context.WithTimeout(withShown(ctx, q.User), left)
	defer cancel()
	v, err := n.pass(ctx, q.Signed, q.Via)
	switch {
	case err == nil:
		n.ordered(ctx, q, v)
		return v, nil
	case errors.Is(err, ErrForbidden):
		return nil, &rpc.RPCError{Status: http.StatusForbidden, Code: codeForbidden, Message: err.Error()}
	case errors.Is(err, errNotLeader):
		return nil, &rpc.RPCError{Status: http.StatusMisdirectedRequest, Code: codeNotLeader, Message: err.Error()}
	}
	return nil, &rpc.RPCError{Status: http.StatusGatewayTimeout, Code: codeUnknown, Message: err.Error()}
}

// apply authorizes an entry and submits it to the local log. errNotLeader means that it was definitely not appended.
func (n *Node) apply(ctx context.Context, s pki.Signed) (raftstate.Verdict, error) {
	if err := n.authorize(s); err != nil {
		return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	return n.decided.decide(ctx, s, func() (raftstate.Verdict, error) { return n.appendEntry(ctx, s.Body) })
}

// appendEntry passes an entry to the Raft library and waits for the verdict.
func (n *Node) appendEntry(ctx context.Context, body []byte) (raftstate.Verdict, error) {
	left := time.Minute
	if d, ok := ctx.Deadline(); ok {
		left = time.Until(d)
	}
	if left <= 0 {
		return raftstate.Verdict{}, errNotLeader
	}
	f := n.raft.Apply(body, left)
	err := answer(ctx, f)
	switch {
	case err == nil:
		poke(n.nudge)
		v, ok := f.Response().(raftstate.Verdict)
		if !ok {
			return v, fmt.Errorf("%w: the state machine answered %T", ErrUnknown, f.Response())
		}
		return v, nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		// The library returns these errors before it appends the entry. Any other error may occur afterwards.
		return raftstate.Verdict{}, errNotLeader
	}
	return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrUnknown, err)
}

// authorize checks that the signer is allowed to propose the entry.
func (n *Node) authorize(s pki.Signed) error {
	who, err := n.o.Identity.Open(purposePropose, s)
	if err != nil {
		return err
	}
	if err := n.Allowed(who); err != nil {
		return err
	}
	e, err := decodeEntry(s.Body)
	if err != nil {
		return err
	}
	switch {
	case e.Enter != nil:
		if e.Enter.Name != who.Name || e.Enter.Role != who.Role || e.Enter.Serial != who.Serial {
			return fmt.Errorf("%s %s can't register as %s %s", who.Role, who.Name, e.Enter.Role, e.Enter.Name)
		}
	case e.Issue != nil:
		if who.Role != pki.RoleHost {
			return fmt.Errorf("%s %s issues no certificates", who.Role, who.Name)
		}
	case e.Leave != nil, e.Access != nil, e.Gossip != nil, e.Post != nil:
	default:
		return mayPropose(who, *e.Command)
	}
	return nil
}

// checkProposer returns an error unless peer may propose c. Only the daemon on a process's own host may propose for
// that process. Operator requests may come from any member.
func mayPropose(who pki.Peer, c raftstate.Command) error {
	if operators(c.Kind) {
		return nil
	}
	switch c.Kind {
	case raftstate.Disclaim:
		if c.Operator != "" {
			return nil
		}
	case raftstate.KeepOut:
		if c.By.Host == who.Name {
			return nil // a witness may report this too
		}
	case raftstate.Readmit:
		if c.Operator != "" || c.By.Host == who.Name {
			return nil
		}
	case raftstate.NoOp:
		return errors.New("the empty entry is the leader's own")
	}
	if who.Role != pki.RoleHost || c.By.Host != who.Name {
		return fmt.Errorf("%s %s can't act for %v", who.Role, who.Name, c.By)
	}
	return nil
}

// Handlers returns the node's RPC handlers.
func (n *Node) Handlers() map[string]rpc.Handler {
	return map[string]rpc.Handler{
		"propose": n.answerPropose,
		"raft":    n.answerStatus,
		"barrier": n.answerBarrier,
	}
}

// answerStatus returns the node's status, and what it remembers about the caller.
func (n *Node) answerStatus(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q statusQuestion
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	s := n.Status()
	s.Recalls = n.said.of(q.RaftID)
	var left bool
	if s.Elsewhere, left = n.elsewhere(ctx, q); s.Elsewhere == "" {
		s.Later, s.LaterIs = n.hears(q.RaftID, q.Start)
	}
	if left && s.Later != (Start{}) {
		s.LaterIs = laterGone
	}
	return s, nil
}

// answerBarrier returns the leader's status after it has applied everything that was committed before the call.
func (n *Node) answerBarrier(ctx context.Context, _ pki.Peer, _ []byte) (any, error) {
	if n.raft.State() != raft.Leader || answer(ctx, n.raft.Barrier(time.Second)) != nil {
		return nil, &rpc.RPCError{Status: http.StatusMisdirectedRequest, Code: codeNotLeader, Message: errNotLeader.Error()}
	}
	poke(n.nudge)
	return n.Status(), nil
}

// ask fetches another member's Raft status.
func (n *Node) ask(ctx context.Context, call, at string, timeout time.Duration) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var s Status
	err := n.ObserveError(at, n.o.Client.Query(ctx, at, call, statusQuestion{RaftID: n.o.Self.RaftID, Start: n.start}, &s))
	if err == nil {
		if _, later := n.hears(s.RaftID, s.Start); later == laterRuns {
			err = fmt.Errorf("%s: %w", at, ErrCopied)
		}
	}
	if err != nil {
		n.log.Debug("ask a member", zap.String("member", at), zap.Error(err))
	} else {
		n.said.note(s.RaftID, s.Commit)
	}
	return s, err
}
