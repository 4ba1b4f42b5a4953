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
	// maxHops limits the number of members that a proposal passes through on its way to the leader.
	maxHops = 2
	// routeStagger is the delay before the next route is tried in parallel.
	routeStagger  = 120 * time.Millisecond
	retryInterval = 25 * time.Millisecond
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
	if need := e.requiredLevel(); need > 1 {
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
	n.awaitFirstMember(ctx, e)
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
	ctx = n.signAsUser(ctx, signed)
	unknown := false
	for {
		v, err := n.route(ctx, signed, nil)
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
		case <-time.After(retryInterval):
		}
	}
}

// route submits an entry locally if this member is the leader. Otherwise it forwards the entry: first to the leader, and
// after a delay also to other members that may reach the leader. The first verdict wins.
func (n *Node) route(ctx context.Context, s pki.Signed, via []string) (raftstate.Verdict, error) {
	if n.raft.State() == raft.Leader {
		v, err := n.applyAsLeader(ctx, s)
		if !errors.Is(err, errNotLeader) {
			return v, err
		}
	}
	if len(via) >= maxHops {
		return raftstate.Verdict{}, errNotLeader
	}
	routes := n.routes(via)
	if len(routes) == 0 {
		return raftstate.Verdict{}, fmt.Errorf("%w, and no other member is known", errNotLeader)
	}
	return n.firstVerdict(ctx, routes, s, via)
}

// firstVerdict tries the routes until one returns a verdict or all have failed.
//
// A request to a leader that has lost power neither completes nor fails. So while a request is outstanding and no
// untried route is left, firstVerdict also tries any newly elected leader. A failover then waits only for the election,
// not for ctx to expire.
func (n *Node) firstVerdict(ctx context.Context, routes []string, s pki.Signed, via []string) (raftstate.Verdict, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type outcome struct {
		route string
		v     raftstate.Verdict
		err   error
	}
	outcomes, finished := make(chan outcome), make(chan struct{})
	defer close(finished)
	pending := make(map[string]bool)
	try := func(route string) {
		pending[route] = true
		go func() {
			o := outcome{route: route}
			if name, _ := rpc.Split(route); name == n.o.Self.Name {
				o.v, o.err = n.applyAsLeader(ctx, s)
			} else {
				o.v, o.err = n.forward(ctx, route, s, via)
			}
			select {
			case outcomes <- o:
			case <-finished:
			}
		}()
	}
	failed := errNotLeader
	for ctxDone := ctx.Done(); len(routes) > 0 || len(pending) > 0; {
		if len(pending) == 0 {
			try(routes[0])
			routes = routes[1:]
		}
		var next, pollLeader <-chan time.Time
		switch {
		case len(routes) > 0:
			next = time.After(routeStagger)
		case ctxDone != nil:
			pollLeader = time.After(retryInterval)
		}
		select {
		case o := <-outcomes:
			delete(pending, o.route)
			if o.err == nil || errors.Is(o.err, ErrForbidden) {
				return o.v, o.err
			}
			if !errors.Is(failed, ErrUnknown) {
				failed = o.err
			}
		case <-next:
			try(routes[0])
			routes = routes[1:]
		case <-pollLeader:
			leader := n.leaderAddress()
			if name, _ := rpc.Split(leader); leader != "" && !pending[leader] && !slices.Contains(via, name) {
				try(leader)
			}
		case <-ctxDone:
			// Try no more routes, but wait for the outstanding requests. They end with the same context, and only they
			// know whether their member may have received the entry.
			ctxDone, routes = nil, nil
		}
	}
	return raftstate.Verdict{}, failed
}

// leaderAddress returns the leader's address in the format of rpc.At, or "" if no leader is known.
func (n *Node) leaderAddress() string {
	_, leader := n.raft.LeaderWithID()
	for _, s := range n.servers() {
		if s.ID == leader {
			return string(s.Address)
		}
	}
	return ""
}

// routes returns the members to try, in the format of rpc.At, with the leader first.
func (n *Node) routes(via []string) []string {
	var routes []string
	add := func(at string) {
		name, _ := rpc.Split(at)
		if name == n.o.Self.Name || slices.Contains(via, name) || slices.Contains(routes, at) {
			return
		}
		routes = append(routes, at)
	}
	if leader := n.leaderAddress(); leader != "" {
		add(leader)
	}
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			add(string(s.Address))
		}
	}
	if len(routes) == 0 && len(via) == 0 {
		for _, s := range n.o.Seeds {
			add(rpc.At(s.Name, s.ClusterAddress))
		}
	}
	return routes
}

// forward forwards an entry to another member and translates the response. Any uncertain outcome becomes ErrUnknown.
func (n *Node) forward(ctx context.Context, at string, s pki.Signed, via []string) (raftstate.Verdict, error) {
	remaining := n.o.Timeouts.Propose.D()
	if d, ok := ctx.Deadline(); ok {
		remaining = time.Until(d)
	}
	q := proposal{Signed: s, Via: append(slices.Clone(via), n.o.Self.Name), TimeoutMs: remaining.Milliseconds(), User: userSignature(ctx)}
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
func (n *Node) handlePropose(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q proposal
	if err := json.Unmarshal(body, &q); err != nil || q.TimeoutMs < 0 || len(q.Via) > maxHops {
		return nil, &rpc.RPCError{Status: http.StatusBadRequest, Code: codeForbidden, Message: "invalid proposal"}
	}
	remaining := min(time.Duration(q.TimeoutMs)*time.Millisecond, 10*n.o.Timeouts.Propose.D())
	ctx, cancel := context.WithTimeout(withUserSignature(ctx, q.User), remaining)
	defer cancel()
	v, err := n.route(ctx, q.Signed, q.Via)
	switch {
	case err == nil:
		n.reportForwarded(ctx, q, v)
		return v, nil
	case errors.Is(err, ErrForbidden):
		return nil, &rpc.RPCError{Status: http.StatusForbidden, Code: codeForbidden, Message: err.Error()}
	case errors.Is(err, errNotLeader):
		return nil, &rpc.RPCError{Status: http.StatusMisdirectedRequest, Code: codeNotLeader, Message: err.Error()}
	}
	return nil, &rpc.RPCError{Status: http.StatusGatewayTimeout, Code: codeUnknown, Message: err.Error()}
}

// applyAsLeader authorizes an entry and submits it to the local log. errNotLeader means that it was definitely not appended.
func (n *Node) applyAsLeader(ctx context.Context, s pki.Signed) (raftstate.Verdict, error) {
	if err := n.authorize(s); err != nil {
		return raftstate.Verdict{}, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	return n.verdicts.submitOnce(ctx, s, func() (raftstate.Verdict, error) { return n.appendEntry(ctx, s.Body) })
}

// appendEntry passes an entry to the Raft library and waits for the verdict.
func (n *Node) appendEntry(ctx context.Context, body []byte) (raftstate.Verdict, error) {
	remaining := time.Minute
	if d, ok := ctx.Deadline(); ok {
		remaining = time.Until(d)
	}
	if remaining <= 0 {
		return raftstate.Verdict{}, errNotLeader
	}
	f := n.raft.Apply(body, remaining)
	err := awaitFuture(ctx, f)
	switch {
	case err == nil:
		signal(n.committed)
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
	peer, err := n.o.Identity.Open(purposePropose, s)
	if err != nil {
		return err
	}
	if err := n.Allowed(peer); err != nil {
		return err
	}
	e, err := decodeEntry(s.Body)
	if err != nil {
		return err
	}
	switch {
	case e.Enter != nil:
		if e.Enter.Name != peer.Name || e.Enter.Role != peer.Role || e.Enter.Serial != peer.Serial {
			return fmt.Errorf("%s %s can't register as %s %s", peer.Role, peer.Name, e.Enter.Role, e.Enter.Name)
		}
	case e.Issue != nil:
		if peer.Role != pki.RoleHost {
			return fmt.Errorf("%s %s issues no certificates", peer.Role, peer.Name)
		}
	case e.Leave != nil, e.Access != nil, e.Gossip != nil, e.Post != nil:
	default:
		return checkProposer(peer, *e.Command)
	}
	return nil
}

// checkProposer returns an error unless peer may propose c. Only the daemon on a process's own host may propose for
// that process. Operator requests may come from any member.
func checkProposer(peer pki.Peer, c raftstate.Command) error {
	if isOperatorCommand(c.Kind) {
		return nil
	}
	switch c.Kind {
	case raftstate.Disclaim, raftstate.BeginCopy:
		if c.Operator != "" {
			return nil
		}
	case raftstate.QuarantineHost:
		if c.By.Host == peer.Name {
			return nil // a witness may report this too
		}
	case raftstate.Readmit:
		if c.Operator != "" || c.By.Host == peer.Name {
			return nil
		}
	case raftstate.NoOp:
		return errors.New("the empty entry is the leader's own")
	}
	if peer.Role != pki.RoleHost || c.By.Host != peer.Name {
		return fmt.Errorf("%s %s can't act for %v", peer.Role, peer.Name, c.By)
	}
	return nil
}

// Handlers returns the node's RPC handlers.
func (n *Node) Handlers() map[string]rpc.Handler {
	return map[string]rpc.Handler{
		"propose": n.handlePropose,
		"raft":    n.handleStatus,
		"barrier": n.handleBarrier,
	}
}

// handleStatus returns the node's status, and what it remembers about the caller.
func (n *Node) handleStatus(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q statusRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	s := n.Status()
	s.Recalls = n.peerCommits.get(q.RaftID)
	var vacated bool
	if s.Elsewhere, vacated = n.probeOldAddress(ctx, q); s.Elsewhere == "" {
		s.Later, s.LaterIs = n.observeStart(q.RaftID, q.Start)
	}
	if vacated && s.Later != (Start{}) {
		s.LaterIs = laterGone
	}
	return s, nil
}

// handleBarrier returns the leader's status after it has applied everything that was committed before the call.
func (n *Node) handleBarrier(ctx context.Context, _ pki.Peer, _ []byte) (any, error) {
	if n.raft.State() != raft.Leader || awaitFuture(ctx, n.raft.Barrier(time.Second)) != nil {
		return nil, &rpc.RPCError{Status: http.StatusMisdirectedRequest, Code: codeNotLeader, Message: errNotLeader.Error()}
	}
	signal(n.committed)
	return n.Status(), nil
}

// fetchStatus fetches another member's Raft status.
func (n *Node) fetchStatus(ctx context.Context, call, at string, timeout time.Duration) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var s Status
	err := n.ObserveError(at, n.o.Client.Query(ctx, at, call, statusRequest{RaftID: n.o.Self.RaftID, Start: n.start}, &s))
	if err == nil {
		if _, laterState := n.observeStart(s.RaftID, s.Start); laterState == laterRunning {
			err = fmt.Errorf("%s: %w", at, ErrCloned)
		}
	}
	if err != nil {
		n.log.Debug("ask a member", zap.String("member", at), zap.Error(err))
	} else {
		n.peerCommits.record(s.RaftID, s.Commit)
	}
	return s, err
}
