// Package auth is who may use the cluster's API from outside, and for what: users with one role each. It is
// pure: a table that Raft replicates, changes in, refusals out.
//
// Who reaches the daemon's Unix socket is no user: that is root of a member, who may do everything anyway.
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

// Role is what a user may do. Roles are no ladder: an auditor reads what an operator does, and does nothing.
type Role string

const (
	Viewer        Role = "viewer"        // looks at the cluster and its guests
	Auditor       Role = "auditor"       // a viewer who also reads the event log and who the users are
	Operator      Role = "operator"      // runs guests: starts, stops, moves them, and reads the event log
	Administrator Role = "administrator" // everything, users and members included
)

// Roles are all of them.
var Roles = []Role{Viewer, Auditor, Operator, Administrator}

// Valid says whether there is such a role.
func (r Role) Valid() bool { return slices.Contains(Roles, r) }

// User is one who may use the API.
type User struct {
	Name string `json:"name"`
	Role Role   `json:"role"`
	// Hash is the SHA-256 of the secret in the user's token, hexadecimal. It needs neither salt nor a slow
	// function: those protect what people think up, and nobody can guess, or tabulate, 256 random bits.
	Hash string `json:"hash"`
	// CreatedUnix is when it was made, by the clock of the member that made it.
	CreatedUnix int64 `json:"created_unix"`
	// Key is the public key, hexadecimal, of what Token.Sign signs. Stored before level 2: it is missing.
	Key string `json:"key,omitempty" level:"2"`
	// ExpiresUnix is when the token ends; 0: never.
	ExpiresUnix int64 `json:"expires_unix,omitempty" level:"2"`
	// RenewedUnix is when the token was made, where it is not the first.
	RenewedUnix int64 `json:"renewed_unix,omitempty" level:"2"`
	// First is the hash of the user's first token, where that was renewed. With the name it tells a user from a later one of that name.
	First string `json:"first,omitempty" level:"2"`
	// Former are the tokens that were renewed, oldest first. Each stays good until its own end, so that whoever uses it has time to change over.
	Former []Former `json:"former,omitempty" level:"2"`
}

// Former is a token that a later one has replaced.
type Former struct {
	Hash        string `json:"hash"`
	Key         string `json:"key,omitempty"`
	ExpiresUnix int64  `json:"expires_unix"`
}

// tokens are all that the user has had and that are not forgotten, the newest first.
func (u User) tokens() []Former {
	return append([]Former{{Hash: u.Hash, Key: u.Key, ExpiresUnix: u.ExpiresUnix}}, u.Former...)
}

// good says whether the token has not ended. The newest one may never end.
func (f Former) good(now time.Time) bool { return f.ExpiresUnix == 0 || now.Unix() < f.ExpiresUnix }

// Lifetime is how long the newest token is good, from when it was made; 0: for ever.
func (u User) Lifetime() time.Duration {
	if u.ExpiresUnix == 0 {
		return 0
	}
	return time.Duration(u.ExpiresUnix-cmp.Or(u.RenewedUnix, u.CreatedUnix)) * time.Second
}

// HasToken reports that the user was given a token. Who logs in with a password alone has one that ended when it was made.
func (u User) HasToken() bool { return u.ExpiresUnix == 0 || u.ExpiresUnix > u.CreatedUnix }

// HasValidToken reports whether the user's newest token has not expired.
func (u User) HasValidToken(now time.Time) bool { return u.HasToken() && u.tokens()[0].good(now) }

// Origin tells the user from an earlier or a later one of the same name. It is empty for a user of the directory or single sign-on.
func (u User) Origin() string { return u.first() }

// first is the hash of the user's first token.
func (u User) first() string { return cmp.Or(u.First, u.Hash) }

// What begins the names of users and of members in the event log. Who comes through a Unix socket can't call himself so.
const (
	UserPrefix   = "user:"
	MemberPrefix = "member:"
)

var nameSyntax = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?$`)

// ValidName says whether a name can be a user's.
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
	if u.ExpiresUnix < 0 || len(u.Former) > formerMax {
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

// Change is one log entry. Exactly one of Add, Remove and Renew is set.
type Change struct {
	Add *User `json:"add,omitempty"`
	// Remove names the user as well as the hash of the token that dies: a late copy of the entry does not
	// touch a later user of the same name.
	Remove   *User    `json:"remove,omitempty"`
	Renew    *Renewal `json:"renew,omitempty" level:"2"`
	Operator string   `json:"operator,omitempty"`
	// Remaining, with Remove, are the origins of other administrators. The removal is refused if all of them are gone by then.
	Remaining []string `json:"remaining,omitempty" level:"6"`
}

// Renewal gives a user a new token.
type Renewal struct {
	Name string `json:"name"`
	// Replaces is the hash of the token that was the newest: of two renewals at once the second is refused.
	Replaces    string `json:"replaces"`
	Hash        string `json:"hash"`
	Key         string `json:"key"`
	ExpiresUnix int64  `json:"expires_unix,omitempty"`
	// FormerUnix is until when the replaced token is good, unless it ends before.
	FormerUnix int64 `json:"former_unix"`
	// AtUnix is when this was ordered, by the clock of the member that proposes it: what had ended by then is forgotten.
	AtUnix int64 `json:"at_unix"`
}

const (
	usersMax = 256
	// deadMax bounds the hashes that are remembered after their users: a late or replayed copy of an Add
	// must not bring one back.
	deadMax = 1024
	// formerMax bounds the tokens of a user that are good beside the newest.
	formerMax = 4
)

// Table is all users. Its zero value is empty, and usable.
type Table struct {
	Users map[string]User `json:"users,omitempty"` // by name
	// Dead are the hashes of removed users, oldest first.
	Dead []string `json:"dead,omitempty"`
}

// Apply carries out one change, or says why it is refused. A copy of a change that was applied counts as
// applied, as long as the table is still its result.
func (t *Table) Apply(c Change) (refused string) {
	switch {
	case c.Renew != nil && c.Add == nil && c.Remove == nil:
		return t.renew(*c.Renew)
	case c.Renew != nil, (c.Add == nil) == (c.Remove == nil):
		return "the change says nothing, or two things"
	case c.Add != nil:
		return t.add(*c.Add)
	case len(c.Remaining) > 0 && !slices.ContainsFunc(t.List(), func(u User) bool { return slices.Contains(c.Remaining, u.Origin()) }):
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
	if len(t.Users) >= usersMax {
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
		if len(t.Dead) >= deadMax {
			t.Dead = slices.Delete(t.Dead, 0, len(t.Dead)-deadMax+1)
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
	if len(former) > formerMax {
		return fmt.Sprintf("%d earlier tokens of user %q are still good; wait until one has ended, or remove the user", formerMax, r.Name)
	}
	if len(former) == 0 {
		former = nil // as it is after a snapshot
	}
	u.First, u.Former = u.first(), former
	u.Hash, u.Key, u.ExpiresUnix, u.RenewedUnix = r.Hash, r.Key, r.ExpiresUnix, r.AtUnix
	if err := u.check(); err != nil {
		return err.Error()
	}
	t.Users[r.Name] = u
	return ""
}

// List returns all users, by name.
func (t *Table) List() []User {
	all := make([]User, 0, len(t.Users))
	for _, u := range t.Users {
		all = append(all, u)
	}
	slices.SortFunc(all, func(a, b User) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Check says what is wrong with a table that was read from somewhere.
func (t *Table) Check() error {
	if len(t.Users) > usersMax || len(t.Dead) > deadMax {
		return fmt.Errorf("%d users and %d that were removed; at most %d and %d are kept", len(t.Users), len(t.Dead), usersMax, deadMax)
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
