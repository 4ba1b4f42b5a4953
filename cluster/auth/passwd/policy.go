package passwd

import "github.com/pollux-ha/pollux/cluster/auth"

// PolicyKind and PolicyName identify the document with the cluster's Policy.
const PolicyKind, PolicyName = "login-policy", "cluster"

// Policy applies to the logins of all local users.
type Policy struct {
	RequireCodes bool `json:"require_codes"`
}

// Level is the first cluster level at which all members enforce a Policy.
func (Policy) Level() int { return 6 }

// AllowsToken reports whether a user's token may start a session. l is the user's stored password, or zero. A viewer
// without a password is a wall display, at which nobody could enter a code.
func (p Policy) AllowsToken(u auth.User, l Login) bool {
	if l.Of != u.Origin() || l.Of == "" {
		return !p.RequireCodes || u.Role == auth.Viewer
	}
	return !p.RequireCodes && len(l.Secret) == 0
}
