package operations

import (
	"encoding/json"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// An operator sends a request to one member, and another one may have to execute it. That member also logs it, with the
// name of the forwarding member. It attributes the request to a user only if the user's token has signed it. Otherwise
// the operator that the forwarding member names is logged only as a detail under that member's name.

// purpose restricts a user's signature to forwarded requests.
const purpose = "pollux order 1"

// statement is what is signed: a request and its route. The signature is invalid on any other route.
type statement struct {
	From      string          `json:"from"`
	To        string          `json:"to"`
	Call      string          `json:"call"`
	Operation json.RawMessage `json:"order"`
}

// Signatures signs the requests that this member forwards, and verifies those that it receives.
type Signatures struct {
	member   string // this one
	signedBy SignedBy
	records  *eventqueue.Recorder
	log      *zap.Logger
}

// SignedBy returns the user who has signed something for a purpose, as consensus.Node does.
type SignedBy func(purpose string, s auth.Signed) (auth.User, error)

// NewSignatures returns the Signatures of a member.
func NewSignatures(member string, signedBy SignedBy, records *eventqueue.Recorder, log *zap.Logger) *Signatures {
	return &Signatures{member, signedBy, records, log}
}

// check determines who made a request that another member forwards. claim is the operator that the member names. If the
// request is signed, the signed copy replaces the unsigned one. It returns an error if the signer's role is not among
// those allowed for the request.
func check[T any](s *Signatures, from pki.Peer, call, claim string, signature *auth.Signed, request *T, roles func(T) []auth.Role) (Requester, error) {
	g := Requester{member: from.Name, claimedOperator: claim}
	if signature == nil {
		return g, nil
	}
	u, err := s.signedBy(purpose, *signature)
	var what statement
	var signed T
	if err == nil {
		err = json.Unmarshal(signature.Body, &what)
	}
	if err == nil && (what.From != from.Name || what.To != s.member || what.Call != call) {
		err = fmt.Errorf("it was signed for %s from %s to %s", what.Call, what.From, what.To)
	}
	if err == nil {
		err = json.Unmarshal(what.Operation, &signed)
	}
	if err != nil {
		// The user may be new, and not known here yet. The request is then attributed to the member.
		s.log.Warn("a request lacks its user's signature", zap.String("member", from.Name), zap.String("user", signature.User), zap.Error(err))
		return g, nil
	}
	if allowed := roles(signed); !slices.Contains(allowed, u.Role) {
		err := fmt.Errorf("%w: the role of %s is %s; this requires: %v", errdefs.ErrRefused, u.Name, u.Role, allowed)
		s.records.AccessDenied(auth.UserPrefix+u.Name, map[string]any{"from": from.Name, "what": call, "reason": err.Error()})
		return g, err
	}
	g.user, *request = u.Name, signed
	return g, nil
}
