package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Call is an operator's request that one member forwards to another. T must encode as a JSON object. Its "operator"
// key names the operator, and Send adds the user's signature as "signed".
type Call[T any] struct {
	Name string
	// Roles returns the roles that may sign a request; nil allows operators and administrators.
	Roles func(T) []auth.Role
}

// Transport delivers a call: the Ask or Tell method of peers.Client.
type Transport func(ctx context.Context, member, call string, request, reply any) error

// Send forwards a request, signed by the user in ctx if there is one.
func (c Call[T]) Send(ctx context.Context, s *Signatures, via Transport, member string, request T, reply any) error {
	user, ok := auth.SignerFrom(ctx)
	if !ok {
		return via(ctx, member, c.Name, request, reply)
	}
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	text, err := json.Marshal(statement{From: s.member, To: member, Call: c.Name, Operation: body})
	if err = cmp.Or(err, json.Unmarshal(body, &fields)); err != nil {
		return err
	}
	if fields["signed"], err = json.Marshal(user.Sign(purpose, text)); err != nil {
		return err
	}
	return via(ctx, member, c.Name, fields, reply)
}

// Receive decodes a forwarded request, and checks its signature and the signer's role.
func (c Call[T]) Receive(s *Signatures, from pki.Peer, body []byte) (request T, g Requester, err error) {
	var envelope struct {
		Operator string       `json:"operator"`
		Signed   *auth.Signed `json:"signed"`
	}
	if err := cmp.Or(json.Unmarshal(body, &request), json.Unmarshal(body, &envelope)); err != nil {
		return request, g, fmt.Errorf("%w: invalid request: %w", errdefs.ErrRefused, err)
	}
	if c.Roles == nil {
		c.Roles = func(T) []auth.Role { return []auth.Role{auth.Operator, auth.Administrator} }
	}
	g, err = check(s, from, c.Name, envelope.Operator, envelope.Signed, &request, c.Roles)
	return request, g, err
}
