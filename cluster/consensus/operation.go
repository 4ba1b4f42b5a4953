package consensus

import (
	"bytes"
	"context"
	"crypto/sha256"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Operation describes an operator's request that another member has proposed through this one.
type Operation struct {
	Member   string // the member that signed the entry
	User     string // the user whose token also signed it, if any
	Operator string // the operator's name, as claimed by that member
	Action   string
	Guest    string
	// Name is the affected user, member or document. It is empty if the request concerns a guest.
	Name string
	Role string // the role of a new user
	// Origin is where that member received the request from, as reported by the forwarding members.
	Origin origin.Origin
}

// reportForwarded calls Options.Forwarded for an applied entry that another member has proposed through this one. It
// ignores what hosts propose on behalf of their guests' processes.
func (n *Node) reportForwarded(ctx context.Context, q proposal, v raftstate.Verdict) {
	if n.o.Forwarded == nil || !v.Applied {
		return
	}
	e, err := decodeEntry(q.Signed.Body)
	if err != nil {
		return
	}
	o, ok := operationOf(e)
	if !ok {
		return
	}
	peer, err := n.o.Identity.Open(purposePropose, q.Signed)
	if err != nil {
		return // the leader would have rejected it
	}
	o.Member, o.Origin = peer.Name, origin.Of(ctx)
	if q.User != nil && bytes.Equal(q.User.Body, userSignedData(peer.Name, q.Signed)) {
		if u, err := n.SignedBy(purposeUser, *q.User); err == nil {
			o.User = u.Name
		}
	}
	n.o.Forwarded(o)
}

// purposeUser is the signing purpose for a user's signature on an entry.
const purposeUser = "pollux entry 1"

// userSignedData returns the data that the requesting user signs: the entry's hash and the proposing member's name.
func userSignedData(member string, s pki.Signed) []byte {
	sum := sha256.Sum256(s.Body)
	return append(sum[:], member...)
}

type userSignatureKey struct{}

// signAsUser attaches the requesting user's signature of s to the context, if the proposal comes from a user's request.
func (n *Node) signAsUser(ctx context.Context, s pki.Signed) context.Context {
	t, ok := auth.SignerFrom(ctx)
	if !ok {
		return ctx
	}
	signature := t.Sign(purposeUser, userSignedData(n.o.Self.Name, s))
	return withUserSignature(ctx, &signature)
}

func withUserSignature(ctx context.Context, signature *auth.Signed) context.Context {
	return context.WithValue(ctx, userSignatureKey{}, signature)
}

func userSignature(ctx context.Context) *auth.Signed {
	signature, _ := ctx.Value(userSignatureKey{}).(*auth.Signed)
	return signature
}

func operationOf(e entry) (o Operation, ok bool) {
	switch {
	case e.Leave != nil:
		return Operation{Action: "remove a member", Name: e.Leave.Name, Operator: e.Leave.Operator}, true
	case e.Access != nil:
		o = Operation{Operator: e.Access.Operator}
		switch {
		case e.Access.Add != nil:
			o.Action, o.Name, o.Role = "add a user", e.Access.Add.Name, string(e.Access.Add.Role)
		case e.Access.Remove != nil:
			o.Action, o.Name = "remove a user", e.Access.Remove.Name
		case e.Access.Renew != nil:
			o.Action, o.Name = "renew a user's token", e.Access.Renew.Name
		case e.Access.SetRole != nil:
			o.Action, o.Name, o.Role = "set-role", e.Access.SetRole.Name, string(e.Access.SetRole.Role)
		}
		return o, true
	case e.Post != nil && e.Post.By != "":
		o = Operation{Action: "change " + e.Post.Kind, Name: e.Post.Name, Operator: e.Post.By}
		if len(e.Post.Body) == 0 {
			o.Action = "remove " + e.Post.Kind
		}
		return o, true
	case e.Command != nil && (isOperatorCommand(e.Command.Kind) || e.Command.Operator != ""):
		o = Operation{Action: string(e.Command.Kind), Guest: e.Command.Guest, Operator: e.Command.Operator}
		switch {
		case e.Command.Reboot:
			o.Action = "reboot"
		case e.Command.Kind == raftstate.SetDesired && e.Command.Desired == raftstate.DesiredRunning:
			o.Action = "start"
		case e.Command.Kind == raftstate.SetDesired:
			o.Action = "stop"
		}
		return o, true
	}
	return o, false
}

// isOperatorCommand reports whether commands of kind k are operator requests, which any member may propose.
func isOperatorCommand(k raftstate.Kind) bool {
	switch k {
	case raftstate.Create, raftstate.Delete, raftstate.Rename, raftstate.SetDesired, raftstate.RestoreDisks, raftstate.Suspend, raftstate.Resume, raftstate.Discard:
		return true
	}
	return k.IsSetting()
}
