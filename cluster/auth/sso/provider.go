package sso

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// Provider is the site's single sign-on provider, used through OpenID Connect's authorization code flow with PKCE.
type Provider struct {
	c       config.OIDC
	secrets func(path string) (map[string]string, error)

	mu           sync.Mutex
	discovered   *oidc.Provider // cached discovery document; nil before the first request
	discoveredAt time.Time
}

// discoveryTTL is how long the provider's discovery document is cached.
const discoveryTTL = time.Hour

// NewProvider returns a Provider. secrets reads a secrets_file.
func NewProvider(c config.OIDC, secrets func(path string) (map[string]string, error)) *Provider {
	return &Provider{c: c, secrets: secrets}
}

// Button returns the label of the login page's button.
func (p *Provider) Button() string { return p.c.Button }

// Pending is a login in progress at the provider. The browser stores it.
type Pending struct {
	State    string
	Nonce    string
	Verifier string
	Next     string // the page originally requested
	Back     string // the redirect URL
}

// ErrNotStarted means that a browser has returned from a login that it did not start here.
var ErrNotStarted = fmt.Errorf("%w: this login was not started here; start again", ErrRefused)

// Matches reports whether the state in a provider's response belongs to this login.
func (w Pending) Matches(state string) bool {
	return w.State != "" && subtle.ConstantTimeCompare([]byte(w.State), []byte(state)) == 1
}

// Begin returns the URL to redirect the browser to. back is this member's redirect URL.
func (p *Provider) Begin(ctx context.Context, back, next string) (string, Pending, error) {
	w := Pending{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), Next: next, Back: back}
	o, _, _, err := p.discover(ctx, back)
	if err != nil {
		return "", w, err
	}
	return o.AuthCodeURL(w.State, oidc.Nonce(w.Nonce), oauth2.S256ChallengeOption(w.Verifier)), w, nil
}

// Finish exchanges the authorization code and returns the user who has logged in.
func (p *Provider) Finish(ctx context.Context, back string, w Pending, state, code string) (auth.User, error) {
	if !w.Matches(state) {
		return auth.User{}, ErrNotStarted
	}
	o, provider, ctx, err := p.discover(ctx, back)
	if err != nil {
		return auth.User{}, err
	}
	tokens, err := o.Exchange(ctx, code, oauth2.VerifierOption(w.Verifier))
	if err != nil {
		return auth.User{}, fmt.Errorf("the single sign-on provider has not confirmed the login: %w", err)
	}
	raw, _ := tokens.Extra("id_token").(string)
	token, err := provider.VerifierContext(ctx, &oidc.Config{ClientID: p.c.ClientID}).Verify(ctx, raw)
	if err != nil {
		return auth.User{}, fmt.Errorf("the single sign-on provider has not confirmed the login: %w", err)
	}
	if subtle.ConstantTimeCompare([]byte(token.Nonce), []byte(w.Nonce)) != 1 {
		return auth.User{}, fmt.Errorf("%w: the provider's response belongs to another login; start again", ErrRefused)
	}
	claims := map[string]any{}
	if err := token.Claims(&claims); err != nil {
		return auth.User{}, fmt.Errorf("read the user's claims: %w", err)
	}
	if claims[p.c.NameClaim] == nil || claims[p.c.RolesClaim] == nil {
		// Many providers return these claims only from the UserInfo endpoint. The library does not compare the subjects
		// of the two responses.
		more, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
		if err == nil && more.Subject == token.Subject {
			claimed := map[string]any{}
			if err := more.Claims(&claimed); err != nil {
				return auth.User{}, fmt.Errorf("read the user's claims: %w", err)
			}
			maps.Copy(claimed, claims)
			claims = claimed
		}
	}
	return p.user(claims)
}

// user returns the user that the provider's claims describe.
func (p *Provider) user(claims map[string]any) (auth.User, error) {
	text, _ := claims[p.c.NameClaim].(string)
	// Many providers name users by email address. Keep the domain: jane in another domain is another person.
	name := strings.ReplaceAll(strings.ToLower(text), "@", "_")
	if !auth.ValidName(name) {
		return auth.User{}, fmt.Errorf("the provider's claim %s is %q, which is not a valid user name; login.oidc.name_claim selects another claim", p.c.NameClaim, text)
	}
	var groups []string
	switch v := claims[p.c.RolesClaim].(type) {
	case string:
		groups = []string{v}
	case []any:
		for _, g := range v {
			if g, ok := g.(string); ok {
				groups = append(groups, g)
			}
		}
	}
	if len(groups) == 0 && claimOmitted(claims, p.c.RolesClaim) {
		return auth.User{}, fmt.Errorf("%w: you are in more groups than the provider includes in a token, so it sends none. "+
			"Its administrator can limit the claim to groups assigned to Pollux (Entra ID: "+
			"Token configuration, groups claim, \"Groups assigned to the application\"), or use app roles with login.oidc.roles_claim = \"roles\"", ErrManyGroups)
	}
	role, ok := highestRole(p.c.Roles, func(group string) bool {
		// Keycloak names groups by their paths by default. A subgroup's path has a further slash.
		return slices.Contains(groups, group) || !strings.Contains(group, "/") && slices.Contains(groups, "/"+group)
	})
	if !ok {
		return auth.User{}, noRole(groups, "the provider's claim "+p.c.RolesClaim)
	}
	return auth.User{Name: name, Role: role}, nil
}

// claimOmitted reports whether the provider has omitted a claim because it is too long (OpenID Connect Core, section
// 5.6.2, and Entra ID).
func claimOmitted(claims map[string]any, claim string) bool {
	elsewhere, _ := claims["_claim_names"].(map[string]any)
	return elsewhere[claim] != nil || claims["has"+claim] != nil
}

// discover returns the OAuth configuration, the provider, and the context to use for requests to it.
func (p *Provider) discover(ctx context.Context, back string) (*oauth2.Config, *oidc.Provider, context.Context, error) {
	roots, err := loadRoots(p.c.CAFile)
	if err != nil {
		return nil, nil, nil, err
	}
	client := &http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: pki.ExternalConfig(roots, ""), DisableKeepAlives: true,
	}}
	ctx = oidc.ClientContext(ctx, client)
	var secret string
	if p.c.SecretsFile != "" {
		s, err := p.secrets(p.c.SecretsFile)
		if err != nil {
			return nil, nil, nil, err
		}
		if secret = s["client_secret"]; secret == "" {
			return nil, nil, nil, fmt.Errorf("%s has no line client_secret=…", p.c.SecretsFile)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.discovered == nil || time.Since(p.discoveredAt) > discoveryTTL {
		// The library keeps the context for fetching keys later.
		known, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), client), p.c.Issuer)
		if err != nil && p.discovered == nil {
			return nil, nil, nil, errors.Join(fmt.Errorf("the single sign-on provider %w", ErrUnavailable), err)
		}
		if err == nil {
			p.discovered, p.discoveredAt = known, time.Now()
		}
	}
	o := &oauth2.Config{
		ClientID: p.c.ClientID, ClientSecret: secret, Endpoint: p.discovered.Endpoint(), RedirectURL: back,
		Scopes: append([]string{oidc.ScopeOpenID, "profile"}, p.c.Scopes...),
	}
	return o, p.discovered, ctx, nil
}
