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

// An operator gives an order to one member, and another one may have to carry it out. That one's event log has the order as well, with the
// name of the member that has passed it on. A user's name counts there only if the user's token has signed the order; what else a member says
// of its operator stands beside the member's own name.

// purpose is what a user's signature under an order is good for.
const purpose = "pollux order 1"

// statement is what is signed: an order, and its way. On another way it is none.
type statement struct {
	From  string          `json:"from"`
	To    string          `json:"to"`
	Call  string          `json:"call"`
	Order json.RawMessage `json:"order"`
}

// Signatures signs the orders that this member passes on, and checks those that it gets.
type Signatures struct {
	member   string // this one
	signedBy SignedBy
	records  *eventqueue.Recorder
	log      *zap.Logger
}

// SignedBy finds the user who has signed something for a purpose, as consensus.Node does.
type SignedBy func(purpose string, s auth.Signed) (auth.User, error)

// NewSignatures makes the Signatures of a member.
func NewSignatures(member string, signedBy SignedBy, records *eventqueue.Recorder, log *zap.Logger) *Signatures {
	return &Signatures{member, signedBy, records, log}
}

// check finds out who has given an order that another member passes on. claim is whom that member names. If the order is signed, what was signed
// replaces what came with it. An error says that the role of the user who has signed is none of the roles that may give the order.
func check[T any](s *Signatures, from pki.Peer, call, claim string, signature *auth.Signed, order *T, roles func(T) []auth.Role) (Giver, error) {
	g := Giver{member: from.Name, claim: claim}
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
		err = json.Unmarshal(what.Order, &signed)
	}
	if err != nil {
		// The user may be new, and not known here yet; then it is the member's word.
		s.log.Warn("a request lacks its user's signature", zap.String("member", from.Name), zap.String("user", signature.User), zap.Error(err))
		return g, nil
	}
	if may := roles(signed); !slices.Contains(may, u.Role) {
		err := fmt.Errorf("%w: the role of %s is %s; this requires: %v", errdefs.ErrRefused, u.Name, u.Role, may)
		s.records.TurnedAway(auth.UserPrefix+u.Name, map[string]any{"from": from.Name, "what": call, "reason": err.Error()})
		return g, err
	}
	g.user, *order = u.Name, signed
	return g, nil
}
