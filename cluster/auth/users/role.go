package users

import (
	"context"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func errUnknownRole(role auth.Role) error {
	return errdefs.At("role", errdefs.Errorf("unknown role %q; the roles are %v", role, auth.Roles))
}

// CheckRole returns the user whose role is to change, and the administrators of whom one must remain.
func (s *Users) CheckRole(ctx context.Context, name string, role auth.Role) (u auth.User, remaining []string, err error) {
	if !role.Valid() {
		return u, nil, errUnknownRole(role)
	}
	if role == auth.Administrator {
		u, err = s.Find(name)
		return u, nil, err
	}
	return s.CheckRemove(ctx, name)
}

// SetRole changes a user's role, and ends the user's sessions. Tokens stay valid, with the new role.
func (s *Users) SetRole(ctx context.Context, name string, role auth.Role, operator string) error {
	s.removing.Lock()
	defer s.removing.Unlock()
	u, remaining, err := s.CheckRole(ctx, name, role)
	if err != nil || u.Role == role {
		return err
	}
	if err := s.operators.Record(ctx, operator, "", "set-role", map[string]any{"name": name, "role": string(role), "before": string(u.Role)}); err != nil {
		return err
	}
	open, _ := s.SessionsOf(name, "") // there may be none
	change := auth.RoleChange{Name: name, Origin: u.Origin(), After: u.RoleChanges, Role: role}
	if err := s.change(ctx, auth.Change{SetRole: &change, Remaining: remaining, Operator: operations.Name(operator)}); err != nil {
		return err
	}
	s.endAll(ctx, open, name, "", operator) // or they would be valid again if the user gets the old role back
	return nil
}
