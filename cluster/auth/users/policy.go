package users

import (
	"context"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Policy returns what the cluster requires of logins.
func (s *Users) Policy() passwd.Policy {
	p, _ := docstore.Read[passwd.Policy](s.node.Document(passwd.PolicyKind, passwd.PolicyName)) // zero if there is none
	return p
}

// SetPolicy replaces the policy. The caller has logged that.
func (s *Users) SetPolicy(ctx context.Context, p passwd.Policy, operator string) error {
	return s.node.Post(ctx, s.node.Document(passwd.PolicyKind, passwd.PolicyName), p, operations.Name(operator))
}

// LacksCodes reports whether a user has a password but not the one-time codes that the policy requires with it.
func (s *Users) LacksCodes(u auth.User) bool {
	if !s.Policy().RequireCodes {
		return false
	}
	_, password, code := s.LoginMethods(u)
	return password && !code
}
