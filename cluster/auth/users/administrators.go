package users

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// maxRemaining limits the administrators that a removal lists in its log entry.
const maxRemaining = 16

// administrators returns the origins of the local administrators who have a password or a valid token, except for one user.
func (s *Users) administrators(except string) (origins []string) {
	for _, u := range s.List() {
		if _, password, _ := s.LoginMethods(u); u.Role == auth.Administrator && u.Name != except && (password || u.HasValidToken(time.Now())) {
			origins = append(origins, u.Origin())
		}
	}
	return origins[:min(len(origins), maxRemaining)]
}

// CheckRemove returns the user to remove, and the administrators of whom one must remain. It refuses to remove the last
// one, unless the caller keeps access without local users: root on a member, or an administrator from the directory or
// single sign-on.
func (s *Users) CheckRemove(ctx context.Context, name string) (u auth.User, remaining []string, err error) {
	caller, remote := ctx.Value(auth.CallerKey{}).(auth.User)
	if u, err = s.Find(name); err != nil || u.Role != auth.Administrator || !remote || caller.Origin() == "" {
		return u, nil, err
	}
	if remaining = s.administrators(name); len(remaining) == 0 {
		err = errLastAdministrator(name)
	}
	return u, remaining, err
}

// CheckShadow refuses a local user that would take the administrator role from the caller while no local administrator
// can log in. A local user hides the directory or single sign-on account of the same name.
func (s *Users) CheckShadow(ctx context.Context, name string, role auth.Role) error {
	if caller, _ := ctx.Value(auth.CallerKey{}).(auth.User); caller.Name == name && role != auth.Administrator && len(s.administrators("")) == 0 {
		return errLastAdministrator(name)
	}
	return nil
}

func errLastAdministrator(name string) error {
	return errdefs.Errorf("no administrator who can log in would remain besides %s: add another one first, or run the command as root on a member", name)
}
