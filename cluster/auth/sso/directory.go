// Package sso authenticates users against the site's LDAP directory or its OpenID Connect provider. Both supply groups,
// which the configuration maps to roles.
package sso

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/textfile"
)

var (
	// ErrRefused means that the name or password is wrong, without revealing which.
	ErrRefused = errors.New("the name, the password or the one-time code is wrong")
	// ErrNoRole means that the user is authenticated but has no role.
	ErrNoRole = errors.New("none of your groups has a role in Pollux: an administrator can give it one (login in pollux.toml)")
	// ErrManyGroups means that the provider has omitted the user's groups because there are too many.
	ErrManyGroups = errors.New("your groups are not known")
	// ErrAccount means that the account exists but may not log in, for now or for good.
	ErrAccount = errors.New("the directory denied the login")
	// ErrUnavailable means that the directory or provider cannot be queried.
	ErrUnavailable = errors.New("is unavailable; users with a local Pollux password can still log in")
)

// requestTimeout bounds each request to a server.
const requestTimeout = 5 * time.Second

// Directory is the site's LDAP directory.
type Directory struct {
	c       config.LDAP
	secrets func(path string) (map[string]string, error)
}

// NewDirectory returns a Directory. secrets reads a secrets_file, and is called for each login.
func NewDirectory(c config.LDAP, secrets func(path string) (map[string]string, error)) *Directory {
	return &Directory{c, secrets}
}

// Prove verifies a name and password, and returns the user with the role of their groups.
func (d *Directory) Prove(ctx context.Context, name, password string) (auth.User, error) {
	if !auth.ValidName(name) || password == "" { // an empty password would succeed as an anonymous bind
		return auth.User{}, ErrRefused
	}
	conn, err := d.connect(ctx)
	if err != nil {
		return auth.User{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	filter := strings.ReplaceAll(d.c.UserFilter, config.NameInFilter, ldap.EscapeFilter(name))
	found, err := conn.Search(d.search(filter, 2, "memberOf"))
	switch {
	case ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject), err == nil && len(found.Entries) == 0:
		return auth.User{}, ErrRefused
	case ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded), err == nil && len(found.Entries) > 1:
		return auth.User{}, fmt.Errorf("the directory has several users %q: login.ldap.user_filter must match exactly one", name)
	case err != nil:
		return auth.User{}, fmt.Errorf("the directory %w: search for the user: %w", ErrUnavailable, err)
	}
	user := found.Entries[0]
	groups := user.GetAttributeValues("memberOf")
	if d.c.GroupFilter != "" {
		filter := strings.ReplaceAll(d.c.GroupFilter, config.DNInFilter, ldap.EscapeFilter(user.DN))
		found, err := conn.Search(d.search(filter, 0, "1.1")) // no attributes (RFC 4511, section 4.5.1.8)
		if err != nil {
			return auth.User{}, fmt.Errorf("the directory %w: search for the user's groups: %w", ErrUnavailable, err)
		}
		for _, g := range found.Entries {
			groups = append(groups, g.DN)
		}
	}
	if err := conn.Bind(user.DN, password); err != nil {
		if why := accountProblem(err); why != "" {
			return auth.User{}, fmt.Errorf("%w: %s", ErrAccount, why)
		}
		if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultInsufficientAccessRights) {
			return auth.User{}, ErrRefused
		}
		return auth.User{}, fmt.Errorf("the directory %w: log in there: %w", ErrUnavailable, err)
	}
	role, ok := highestRole(d.c.Roles, func(group string) bool {
		want, err := ldap.ParseDN(group)
		for _, g := range groups {
			if have, herr := ldap.ParseDN(g); err == nil && herr == nil && want.EqualFold(have) {
				return true
			}
		}
		return false
	})
	if !ok {
		return auth.User{}, noRole(groups, "the directory")
	}
	return auth.User{Name: name, Role: role}, nil
}

// noRole returns ErrNoRole with the groups that were considered. Usually the configuration spells one of them
// differently.
func noRole(groups []string, source string) error {
	const most, longest = 5, 100
	var some []string
	for _, g := range groups[:min(len(groups), most)] {
		if len(g) > longest {
			g = strings.ToValidUTF8(g[:longest], "") + "…"
		}
		some = append(some, fmt.Sprintf("%q", g))
	}
	text := strings.Join(some, ", ")
	switch {
	case len(groups) == 0:
		text = "none"
	case len(groups) > most:
		text += fmt.Sprintf(" and %d more", len(groups)-most)
	}
	return fmt.Errorf("%w; %s names %s", ErrNoRole, source, text)
}

func (d *Directory) search(filter string, most int, attributes ...string) *ldap.SearchRequest {
	return ldap.NewSearchRequest(d.c.Base, ldap.ScopeWholeSubtree, ldap.NeverDerefAliases, most, int(requestTimeout.Seconds()), false, filter, attributes, nil)
}

// connect connects to the first server that responds, and binds as the search account if one is configured.
func (d *Directory) connect(ctx context.Context) (*ldap.Conn, error) {
	roots, err := loadRoots(d.c.CAFile)
	if err != nil {
		return nil, err
	}
	var password string
	if d.c.BindDN != "" {
		s, err := d.secrets(d.c.SecretsFile)
		if err != nil {
			return nil, fmt.Errorf("the directory %w: %w", ErrUnavailable, err)
		}
		if password = s["password"]; password == "" {
			return nil, fmt.Errorf("the directory %w: %s has no line password=…", ErrUnavailable, d.c.SecretsFile)
		}
	}
	var errs []error
	for _, text := range d.c.URLs {
		conn, err := open(ctx, text, roots)
		if err == nil && d.c.BindDN != "" {
			if err = conn.Bind(d.c.BindDN, password); err != nil {
				err = errors.Join(fmt.Errorf("%s rejects the bind as %s: %w", text, d.c.BindDN, err), conn.Close())
			}
		}
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("the directory %w: %w", ErrUnavailable, errors.Join(errs...))
}

func open(ctx context.Context, text string, roots *x509.CertPool) (*ldap.Conn, error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("login.ldap.urls: %w", err)
	}
	config := pki.ExternalConfig(roots, u.Hostname())
	dialer := &net.Dialer{Timeout: requestTimeout}
	if at, ok := ctx.Deadline(); ok {
		dialer.Deadline = at
	}
	conn, err := ldap.DialURL(text, ldap.DialWithDialer(dialer), ldap.DialWithTLSConfig(config))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", text, err)
	}
	conn.SetTimeout(requestTimeout)
	if u.Scheme == "ldap" {
		if err := conn.StartTLS(config); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: StartTLS: %w", text, err), conn.Close())
		}
	}
	return conn, nil
}

// maxCAFileBytes is large enough for a bundle of all public CAs.
const maxCAFileBytes = 4 << 20

// loadRoots reads the CAs in a file. If path is "" it returns nil, which means the system's roots.
func loadRoots(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	b, err := textfile.ReadFile(path, maxCAFileBytes)
	if err != nil {
		return nil, fmt.Errorf("read the CA's certificate: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(b) {
		return nil, fmt.Errorf("%s has no certificate in PEM format", path)
	}
	return pool, nil
}

// highestRole returns the most privileged role among the user's groups.
func highestRole(roles map[string]auth.Role, in func(group string) bool) (auth.Role, bool) {
	for _, r := range []auth.Role{auth.Administrator, auth.Operator, auth.Auditor, auth.Viewer} {
		for group, role := range roles {
			if role == r && in(group) {
				return r, true
			}
		}
	}
	return "", false
}
