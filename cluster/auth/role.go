package auth

import "fmt"

// RoleChange gives a user another role.
type RoleChange struct {
	Name   string `json:"name"`
	Origin string `json:"origin"`
	// After is the user's RoleChanges, so that a late duplicate of the entry does not undo a later change.
	After uint64 `json:"after,omitempty"`
	Role  Role   `json:"role"`
}

func (t *Table) setRole(c RoleChange, isLastAdministrator bool) (refused string) {
	u, exists := t.Users[c.Name]
	switch {
	case !exists || u.Origin() != c.Origin:
		return fmt.Sprintf("there is no user %q", c.Name)
	case !c.Role.Valid():
		return fmt.Sprintf("there is no role %q; there are %v", c.Role, Roles)
	case u.RoleChanges == c.After+1 && u.Role == c.Role:
		return ""
	case u.RoleChanges != c.After:
		return fmt.Sprintf("the role of user %q was changed by somebody else at the same moment", c.Name)
	case isLastAdministrator:
		return fmt.Sprintf("no other administrator is left: add one before you change the role of %s", c.Name)
	}
	u.Role, u.RoleChanges = c.Role, c.After+1
	t.Users[c.Name] = u
	return ""
}
