// Package auth defines the users of the cluster's API, each with one role. It is pure: a table that Raft replicates,
// which applies or refuses changes.
//
// A client on the daemon's Unix socket is not a user. It is root on a member, who may do everything anyway.
package auth

import (
	"cmp"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"time"
)

// Role determines what a user may do. Roles are not hierarchical: an auditor reads what an operator does, but changes
// nothing.
type Role string

const (
	Viewer        Role = "viewer"        // views the cluster and its guests
	Auditor       Role = "auditor"       // a viewer who also reads the event log and the list of users
	Operator      Role = "operator"      // starts, stops and moves guests, and reads the event log
	Administrator Role = "administrator" // everything, users and members included
)

// Roles lists all roles.
var Roles = []Role{Viewer, Auditor, Operator, Administrator}

// Valid reports whether r is a known role.
func (r Role) Valid() bool { return slices.Contains(Roles, r) }

// User is a user of the API.
type User struct {
	Name string `json:"name"`
	Role Role   `json:"role"`
	// Hash is the hexadecimal SHA-256 of the token's secret. It needs neither a salt nor a slow hash, because 256
	// random bits cannot be guessed or tabulated.
	Hash string `json:"hash"`
	// CreatedUnix is the time of creation, by the clock of the member that created the user.
	CreatedUnix int64 `json:"created_unix"`
	// Key is the hexadecimal public key that verifies Token.Sign. It is empty for users stored before level 2.
	Key string `json:"key,omitempty" level:"2"`
	// ExpiresUnix is when the token expires; 0 means never.
	ExpiresUnix int64 `json:"expires_unix,omitempty" level:"2"`
	// RenewedUnix is when the token was issued, unless it is the user's first.
	RenewedUnix int64 `json:"renewed_unix,omitempty" level:"2"`
	// First is the hash of the user's first token, once that was renewed. It distinguishes the user from a later one of
	// the same name.
	First string `json:"first,omitempty" level:"2"`
	// Former lists the replaced tokens, oldest first. Each stays valid until its own expiry, so that clients have time
	// to switch.
	Former []Former `json:"former,omitempty" level:"2"`
	// RoleChanges counts the changes of Role.
	RoleChanges uint64 `json:"role_changes,omitempty" level:"6"`
}

// Former is a token that a later one has replaced.
type Former struct {
	Hash        string `json:"hash"`
	Key         string `json:"key,omitempty"`
	ExpiresUnix int64  `json:"expires_unix"`
}

// tokens returns the user's current token, followed by the former ones.
func (u User) tokens() []Former {
	return append([]Former{{Hash: u.Hash, Key: u.Key, ExpiresUnix: u.ExpiresUnix}}, u.Former...)
}

// valid reports whether the token has not expired. Only the current token can be without expiry.
func (f Former) valid(now time.Time) bool { return f.ExpiresUnix == 0 || now.Unix() < f.ExpiresUnix }

// Lifetime returns the current token's period of validity, or 0 if it never expires.
func (u User) Lifetime() time.Duration {
	if u.ExpiresUnix == 0 {
		return 0
	}
	return time.Duration(u.ExpiresUnix-cmp.Or(u.RenewedUnix, u.CreatedUnix)) * time.Second
}

// HasToken reports whether the user was given a token. A password-only user has one that expired at creation.
func (u User) HasToken() bool { return u.ExpiresUnix == 0 || u.ExpiresUnix > u.CreatedUnix }

// HasValidToken reports whether the user's newest token has not expired.
func (u User) HasValidToken(now time.Time) bool { return u.HasToken() && u.tokens()[0].valid(now) }

// Origin distinguishes the user from an earlier or later one of the same name. It is empty for a user of the directory
// or single sign-on.
func (u User) Origin() string { return u.first() }

// first returns the hash of the user's first token.
func (u User) first() string { return cmp.Or(u.First, u.Hash) }

// Prefixes of users and members as actors in the event log. A client on the Unix socket cannot claim them.
const (
	UserPrefix   = "user:"
	MemberPrefix = "member:"
)

var nameSyntax = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?$`)

// ValidName reports whether name is a valid user name.
func ValidName(name string) bool { return nameSyntax.MatchString(name) }

func (u User) check() error {
	if !ValidName(u.Name) {
		return fmt.Errorf("%q can't be a user's name: lower-case letters, digits, dots, hyphens and underscores, at most 63, a letter or digit first and last", u.Name)
	}
	if !u.Role.Valid() {
		return fmt.Errorf("there is no role %q; there are %v", u.Role, Roles)
	}
	if !isHex(u.Hash, hashBytes) || u.First != "" && !isHex(u.First, hashBytes) {
		return fmt.Errorf("the hash of user %s is none", u.Name)
	}
	if u.Key != "" && !isHex(u.Key, ed25519.PublicKeySize) {
		return fmt.Errorf("the key of user %s is none", u.Name)
	}
	if u.ExpiresUnix < 0 || len(u.Former) > maxFormerTokens {
		return fmt.Errorf("user %s has %d former tokens and one that ends at %d", u.Name, len(u.Former), u.ExpiresUnix)
	}
	for _, f := range u.Former {
		if !isHex(f.Hash, hashBytes) || f.Key != "" && !isHex(f.Key, ed25519.PublicKeySize) || f.ExpiresUnix <= 0 {
			return fmt.Errorf("a former token of user %s is none", u.Name)
		}
	}
	return nil
}

func isHex(s string, bytes int) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == bytes && hex.EncodeToString(b) == s
}

// Change is one log entry. Exactly one of Add, Remove, Renew and SetRole is set.
type Change struct {
	Add *User `json:"add,omitempty"`
	// Remove includes the hash of the user's token, so that a late duplicate of the entry does not affect a later user
	// of the same name.
	Remove   *User       `json:"remove,omitempty"`
	Renew    *Renewal    `json:"renew,omitempty" level:"2"`
	SetRole  *RoleChange `json:"set_role,omitempty" level:"6"`
	Operator string      `json:"operator,omitempty"`
	// Remaining, with Remove or SetRole, are the origins of other administrators. The change is refused if none of them
	// is one by then.
	Remaining []string `json:"remaining,omitempty" level:"6"`
}

// Renewal gives a user a new token.
type Renewal struct {
	Name string `json:"name"`
	// Replaces is the hash of the current token, so that the second of two concurrent renewals is refused.
	Replaces    string `json:"replaces"`
	Hash        string `json:"hash"`
	Key         string `json:"key"`
	ExpiresUnix int64  `json:"expires_unix,omitempty"`
	// FormerUnix is when the replaced token expires, unless it was due to expire earlier.
	FormerUnix int64 `json:"former_unix"`
	// AtUnix is the time of the request, by the proposer's clock. Tokens that had expired by then are dropped.
	AtUnix int64 `json:"at_unix"`
}

const (
	maxUsers = 256
	// maxTombstones bounds the remembered hashes of removed users, which keep a late or replayed Add from restoring
	// one.
	maxTombstones = 1024
	// maxFormerTokens bounds a user's valid tokens besides the current one.
	maxFormerTokens = 4
)

// Table holds all users. Its zero value is an empty table.
type Table struct {
	Users map[string]User `json:"users,omitempty"` // by name
	// Dead holds the token hashes of removed users, oldest first.
	Dead []string `json:"dead,omitempty"`
}

// Apply applies one change, or returns why it is refused. A duplicate of an applied change succeeds as long as the
// table still reflects it.
func (t *Table) Apply(c Change) (refused string) {
	isLast := len(c.Remaining) > 0 && !slices.ContainsFunc(t.List(), func(u User) bool {
		return u.Role == Administrator && slices.Contains(c.Remaining, u.Origin())
	})
	switch {
	case c.SetRole != nil && c.Add == nil && c.Remove == nil && c.Renew == nil:
		return t.setRole(*c.SetRole, isLast)
	case c.SetRole != nil:
		return "the change says nothing, or two things"
	case c.Renew != nil && c.Add == nil && c.Remove == nil:
		return t.renew(*c.Renew)
	case c.Renew != nil, (c.Add == nil) == (c.Remove == nil):
		return "the change says nothing, or two things"
	case c.Add != nil:
		return t.add(*c.Add)
	case isLast:
		return fmt.Sprintf("the other administrators were removed meanwhile: add one before you remove %s", c.Remove.Name)
	}
	return t.remove(*c.Remove)
}

func (t *Table) add(u User) string {
	if err := u.check(); err != nil {
		return err.Error()
	}
	if old, ok := t.Users[u.Name]; ok {
		if reflect.DeepEqual(old, u) {
			return ""
		}
		return fmt.Sprintf("there is a user %q already (%s); remove it first", u.Name, old.Role)
	}
	if slices.Contains(t.Dead, u.Hash) {
		return fmt.Sprintf("the token of user %q was taken back", u.Name)
	}
	if len(t.Users) >= maxUsers {
		return fmt.Sprintf("there are %d users already", len(t.Users))
	}
	if t.Users == nil {
		t.Users = map[string]User{}
	}
	t.Users[u.Name] = u
	return ""
}

func (t *Table) remove(u User) string {
	old, ok := t.Users[u.Name]
	if ok && old.first() == u.first() {
		delete(t.Users, u.Name)
		if len(t.Dead) >= maxTombstones {
			t.Dead = slices.Delete(t.Dead, 0, len(t.Dead)-maxTombstones+1)
		}
		t.Dead = append(t.Dead, u.first())
		return ""
	}
	if slices.Contains(t.Dead, u.first()) {
		return ""
	}
	return fmt.Sprintf("there is no user %q with that token", u.Name)
}

func (t *Table) renew(r Renewal) string {
	u, ok := t.Users[r.Name]
	switch {
	case !ok:
		return fmt.Sprintf("there is no user %q", r.Name)
	case u.Hash == r.Hash:
		return ""
	case u.Hash != r.Replaces:
		return fmt.Sprintf("the token of user %q was renewed by somebody else at the same moment", r.Name)
	}
	ended := func(f Former) bool { return f.ExpiresUnix <= r.AtUnix }
	former := slices.DeleteFunc(slices.Clone(u.Former), ended)
	until := r.FormerUnix
	if u.ExpiresUnix != 0 {
		until = min(until, u.ExpiresUnix)
	}
	if f := (Former{Hash: u.Hash, Key: u.Key, ExpiresUnix: until}); !ended(f) {
		former = append(former, f)
	}
	if len(former) > maxFormerTokens {
		return fmt.Sprintf("%d earlier tokens of user %q are still good; wait until one has ended, or remove the user", maxFormerTokens, r.Name)
	}
	if len(former) == 0 {
		former = nil // as after restoring a snapshot
	}
	u.First, u.Former = u.first(), former
	u.Hash, u.Key, u.ExpiresUnix, u.RenewedUnix = r.Hash, r.Key, r.ExpiresUnix, r.AtUnix
	if err := u.check(); err != nil {
		return err.Error()
	}
	t.Users[r.Name] = u
	return ""
}

// List returns all users, sorted by name.
func (t *Table) List() []User {
	all := make([]User, 0, len(t.Users))
	for _, u := range t.Users {
		all = append(all, u)
	}
	slices.SortFunc(all, func(a, b User) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Check validates a table that was deserialized.
func (t *Table) Check() error {
	if len(t.Users) > maxUsers || len(t.Dead) > maxTombstones {
		return fmt.Errorf("%d users and %d that were removed; at most %d and %d are kept", len(t.Users), len(t.Dead), maxUsers, maxTombstones)
	}
	for name, u := range t.Users {
		if err := u.check(); err != nil {
			return err
		}
		if name != u.Name {
			return fmt.Errorf("user %q is filed under %q", u.Name, name)
		}
	}
	return nil
}
