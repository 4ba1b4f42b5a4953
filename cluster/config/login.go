package config

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Login configures external sources of users.
type Login struct {
	LDAP LDAP `toml:"ldap"`
	OIDC OIDC `toml:"oidc"`
}

// LDAP configures the site's directory, such as OpenLDAP or Active Directory.
type LDAP struct {
	// URLs are its servers, tried in order: ldaps://…, or ldap://…, which always uses StartTLS. Empty disables the
	// directory.
	URLs   []string `toml:"urls"`
	CAFile string   `toml:"ca_file"` // verifies the servers; the default is the system's roots
	// BindDN is the account for searches; empty means anonymous. Its password is in SecretsFile, as password=….
	BindDN      string `toml:"bind_dn"`
	SecretsFile string `toml:"secrets_file"`
	Base        string `toml:"base"`
	UserFilter  string `toml:"user_filter"` // {name} is the entered user name
	// GroupFilter finds a user's groups, with {dn} for the user's entry. If it is empty, the user's memberOf attribute
	// is used.
	GroupFilter string `toml:"group_filter"`
	// Roles maps group DNs to roles.
	Roles map[string]auth.Role `toml:"roles"`
}

// OIDC configures an OpenID Connect single sign-on provider.
type OIDC struct {
	Issuer   string `toml:"issuer"` // https://…; empty disables the provider
	ClientID string `toml:"client_id"`
	// SecretsFile has client_secret=….
	SecretsFile string               `toml:"secrets_file"`
	CAFile      string               `toml:"ca_file"`
	Button      string               `toml:"button"` // label on the login page
	NameClaim   string               `toml:"name_claim"`
	RolesClaim  string               `toml:"roles_claim"`
	Scopes      []string             `toml:"scopes"` // in addition to openid and profile
	Roles       map[string]auth.Role `toml:"roles"`  // by the values of RolesClaim
}

// Placeholders for the user's name and DN in filters.
const (
	NameInFilter = "{name}"
	DNInFilter   = "{dn}"
)

const (
	maxRoleMappings = 256
	maxLDAPURLs     = 8
)

func (l Login) withDefaults() Login {
	if l.LDAP.UserFilter == "" {
		l.LDAP.UserFilter = "(uid=" + NameInFilter + ")"
	}
	str := func(s *string, d string) {
		if *s == "" {
			*s = d
		}
	}
	str(&l.OIDC.NameClaim, "preferred_username")
	str(&l.OIDC.RolesClaim, "groups")
	str(&l.OIDC.Button, "Log in with single sign-on")
	return l
}

func (l Login) validate() error {
	var errs []error
	need := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	file := func(key, path string) {
		need(path == "" || filepath.IsAbs(path), "login.%s = %q: specify an absolute path", key, path)
	}
	roles := func(table string, roles map[string]auth.Role) {
		need(len(roles) > 0, "login.%s.roles: map at least one group to a role, like \"GROUP\" = \"operator\", or no user can log in", table)
		need(len(roles) <= maxRoleMappings, "login.%s.roles: %d groups, at most %d", table, len(roles), maxRoleMappings)
		for _, group := range slices.Sorted(maps.Keys(roles)) {
			need(roles[group].Valid(), "login.%s.roles: %q = %q: the roles are %v", table, group, roles[group], auth.Roles)
		}
	}
	if d := l.LDAP; len(d.URLs) > 0 {
		need(len(d.URLs) <= maxLDAPURLs, "login.ldap.urls: %d entries, the limit is %d", len(d.URLs), maxLDAPURLs)
		for _, text := range d.URLs {
			u, err := url.Parse(text)
			need(err == nil && (u.Scheme == "ldap" || u.Scheme == "ldaps") && u.Host != "", "login.ldap.urls: %q: specify an address like \"ldaps://ldap.example.org\"", text)
		}
		need(d.Base != "", "login.ldap.base: specify the base DN of the users, like \"dc=example,dc=org\"")
		need(strings.Contains(d.UserFilter, NameInFilter), "login.ldap.user_filter = %q: it must contain %s, which stands for the user name", d.UserFilter, NameInFilter)
		need(d.GroupFilter == "" || strings.Contains(d.GroupFilter, DNInFilter), "login.ldap.group_filter = %q: it must contain %s, which stands for the user's DN", d.GroupFilter, DNInFilter)
		need((d.BindDN == "") == (d.SecretsFile == ""), "login.ldap: bind_dn and secrets_file must be set together")
		file("ldap.ca_file", d.CAFile)
		file("ldap.secrets_file", d.SecretsFile)
		roles("ldap", d.Roles)
	} else if d.Base != "" || len(d.Roles) > 0 {
		errs = append(errs, errors.New("login.ldap.urls is missing: specify the directory's servers, as [\"ldaps://ldap.example.org\"]"))
	}
	if o := l.OIDC; o.Issuer != "" {
		u, err := url.Parse(o.Issuer)
		need(err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http" && u.Hostname() == "localhost"), "login.oidc.issuer = %q: specify an address that begins with https://", o.Issuer)
		need(o.ClientID != "", "login.oidc.client_id: specify the client ID registered for Pollux at the provider")
		file("oidc.ca_file", o.CAFile)
		file("oidc.secrets_file", o.SecretsFile)
		roles("oidc", o.Roles)
	} else if o.ClientID != "" || len(o.Roles) > 0 {
		errs = append(errs, errors.New("login.oidc.issuer is missing: specify the provider's address, as \"https://sso.example.org\""))
	}
	return errors.Join(errs...)
}
