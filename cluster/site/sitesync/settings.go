package sitesync

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// change logs an operation on a site and applies it. If to is nil, the site is removed.
func (s *Sites) change(ctx context.Context, name string, to *site.Site, operator, what string, detail map[string]any) error {
	old := s.deps.Node.Document(site.Kind, name)
	detail["site"] = name
	if was, err := s.Find(name); err == nil {
		detail["before"] = was.Settings
	}
	if err := s.deps.Operators.Record(ctx, operator, "", what, detail); err != nil {
		return err
	}
	if to == nil {
		return s.deps.Node.Post(ctx, old, nil, operations.Name(operator))
	}
	return s.deps.Node.Post(ctx, old, to, operations.Name(operator))
}

// replaced returns the site that new settings replace, or the zero value.
func (s *Sites) replaced(set site.Settings) (site.Site, error) {
	old, err := s.Find(set.Name)
	switch {
	case err == nil && !old.Retains():
		return old, errdefs.Errorf("%s is the return link of the site %s, and has no settings", set.Name, old.ReturnOf)
	case err != nil && len(slices.DeleteFunc(s.all(), func(t site.Site) bool { return !t.Retains() })) >= site.MaxSites:
		return old, errdefs.Errorf("the limit of %d sites is reached", site.MaxSites)
	case err == nil && (old.To == nil) != (set.To == nil):
		return old, errdefs.Errorf("the site %s is configured for the opposite direction: use a separate name for this one", set.Name)
	}
	return old, nil
}

// CheckAccept returns the site for Accept, or an error if this host can't receive its copies.
func (s *Sites) CheckAccept(ctx context.Context, set site.Settings) (t site.Site, err error) {
	old, err := s.replaced(set)
	if err != nil {
		return t, err
	}
	switch set.From.Host = s.deps.Config.Name; {
	case s.deps.Identity.Role() != pki.RoleHost:
		return t, errdefs.Errorf("a witness stores no site copies: run this command on the host that will store them")
	case s.deps.Config.APIAddress == "":
		return t, errdefs.Errorf("copies arrive at api_address, and %s has none: set it in its configuration", set.From.Host)
	case old.From != nil && (old.From.Host != set.From.Host || old.From.Directory != set.From.Directory):
		return t, errdefs.Errorf("the copies of %s are in %s on %s: run the command there and with that directory, or remove the site first", old.Name, textfmt.Shell(old.From.Directory), old.From.Host)
	}
	t = site.Site{Settings: set, Since: time.Now().UTC()}
	if set.From.Tests != nil {
		t.TestsSince = t.Since
	}
	if old.From != nil {
		if t.Since, t.Follows = old.Since, old.Follows; reflect.DeepEqual(old.From.Tests, set.From.Tests) {
			t.TestsSince = old.TestsSince
		}
	}
	probeCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := taskgroup.UnlessHung(probeCtx, func() (any, error) { return nil, s.checkDirectory(set.From.Directory, set.From.LockSeconds > 0) }); err != nil {
		return t, errdefs.At("directory", errdefs.Errorf("%s can't keep copies in %s: %w", set.From.Host, textfmt.Shell(set.From.Directory), err))
	}
	if _, err := taskgroup.UnlessHung(probeCtx, func() (any, error) { return nil, s.checkDirectory(set.From.ReuseBackups, false) }); err != nil {
		return t, errdefs.At("reuse_backups", errdefs.Errorf("%s can't reuse the backups in %s: %w", set.From.Host, textfmt.Shell(set.From.ReuseBackups), err))
	}
	return t, s.CheckIdle(t.Name)
}

// CheckIdle returns an error while a failover of the site is in progress.
func (s *Sites) CheckIdle(name string) error {
	if s.failingOver(name) {
		return errdefs.Errorf("a failover of site %s is already in progress", name)
	}
	return nil
}

// Accept makes this host receive the copies of a site, and returns the site's token. It invalidates an earlier token,
// and ends the refusal of copies after a site failover.
func (s *Sites) Accept(ctx context.Context, t site.Site, operator string) (token string, err error) {
	probeCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := taskgroup.UnlessHung(probeCtx, func() (any, error) { return nil, s.makeDirectory(&t) }); err != nil {
		return "", errdefs.Errorf("%s can't keep copies in %s: %w", t.From.Host, textfmt.Shell(t.From.Directory), err)
	}
	token = credential{s.deps.Identity.CAFingerprint(), t.From.Host, t.Name, rand.Text()}.text()
	t.Secret = hash(token)
	if err := s.change(ctx, t.Name, &t, operator, "accept-site", map[string]any{"settings": t.Settings}); err != nil {
		return "", err
	}
	return token, s.deps.Catalog.ApplySiteLocks(ctx, t.Name)
}

// Reconfigure gives an accepted site the settings of t. It keeps the token, and the refusal of copies after a site
// failover.
func (s *Sites) Reconfigure(ctx context.Context, t site.Site, operator string) error {
	old, err := s.Find(t.Name)
	if err != nil {
		return err
	}
	old.Settings, old.TestsSince = t.Settings, t.TestsSince
	if err := s.change(ctx, t.Name, &old, operator, "accept-site", map[string]any{"settings": t.Settings}); err != nil {
		return err
	}
	return s.deps.Catalog.ApplySiteLocks(ctx, t.Name)
}

// CheckSend returns the site for Send. It contacts the site now, while the user can still see an error. Without a token
// it keeps the current one.
func (s *Sites) CheckSend(ctx context.Context, set site.Settings, token string) (t site.Site, err error) {
	old, err := s.replaced(set)
	if err != nil {
		return t, err
	}
	if token == "" {
		token = old.Secret
	}
	c, err := parseCredential(token)
	if err != nil {
		return t, errdefs.At("token", errdefs.Errorf("%w", err))
	}
	if c.cluster == s.deps.Identity.CAFingerprint() {
		return t, errdefs.At("token", errdefs.Errorf("the token is from this cluster: run this command at the site that runs the guests"))
	}
	for _, guest := range set.To.Guests {
		if old.To != nil && slices.Contains(old.To.Guests, guest) { // it may have been deleted since
			continue
		}
		a, err := s.deps.Node.Find(guest)
		if err != nil {
			return t, errdefs.At("guests", err)
		}
		if err := s.deps.Backups.HasPlan(&a); err != nil && set.To.RPO(guest) == 0 {
			return t, errdefs.At("guests", fmt.Errorf("%s: %w", guest, err))
		}
	}
	t = site.Site{Settings: set, Since: time.Now().UTC(), Secret: c.text()}
	if was, err := parseCredential(old.Secret); err == nil && was.cluster == c.cluster && was.host == c.host && was.site == c.site {
		t.Since = old.Since
	}
	if set.To.ReturnHost = ""; old.To != nil && old.To.ReturnAddress == set.To.ReturnAddress {
		set.To.ReturnHost = old.To.ReturnHost
	} else if set.To.ReturnAddress != "" {
		if set.To.ReturnHost = s.deps.Config.Name; s.deps.Config.APIAddress == "" || s.deps.Identity.Role() != pki.RoleHost {
			return t, errdefs.At("return_address", errdefs.Errorf("run this command on the host whose api_address that is"))
		}
	}
	l := newClient(s, &t)
	defer l.http.CloseIdleConnections()
	answer, err := l.greet(ctx, Greeting{})
	if refusal, _ := errors.AsType[refusedError](err); refusal.TakenOver && t.Secret == old.Secret && refusal.Report.Standby != nil {
		return t, nil // the guests will come back
	}
	if err = cmp.Or(err, s.checkEncrypts(answer)); err != nil {
		return t, errdefs.Errorf("%w", err)
	}
	if set.To.HasRPO() && answer.Report.Standby == nil {
		return t, errdefs.At("rpo_seconds", errdefs.Errorf("an RPO needs standby disks: enable them at the other site with `pollux site accept --standby`"))
	}
	return t, nil
}

// Send enables sending planned backups to a site.
func (s *Sites) Send(ctx context.Context, t site.Site, operator string) error {
	if err := s.change(ctx, t.Name, &t, operator, "send-to-site", map[string]any{"settings": t.Settings}); err != nil {
		return err
	}
	return s.noteRunning(ctx, &t)
}

// CheckRevoke returns the site for Revoke.
func (s *Sites) CheckRevoke(name string) (site.Site, error) {
	t, err := s.Find(name)
	if err == nil && t.From == nil {
		err = errdefs.Errorf("copies are sent to %s, so only that site can revoke its token: `pollux site remove %[1]s` stops sending", textfmt.Shell(name))
	}
	return t, err
}

// Revoke invalidates the token of a site. Its copies stay, and can still be used for a site failover.
func (s *Sites) Revoke(ctx context.Context, t site.Site, operator string) error {
	t.Secret, t.RevokedSecret = "", cmp.Or(t.Secret, t.RevokedSecret)
	return s.change(ctx, t.Name, &t, operator, "revoke-site", map[string]any{})
}

// Remove removes a site and its return link. No file is deleted.
func (s *Sites) Remove(ctx context.Context, t site.Site, operator string) error {
	for _, kind := range []string{site.MoveKind, site.TestKind} {
		if d := s.deps.Node.Document(kind, t.Name); d.Version != 0 {
			if err := s.deps.Node.Post(ctx, d, nil, ""); err != nil {
				return err
			}
		}
	}
	if err := s.saveRetention(ctx, &t); err != nil {
		return err
	}
	err := s.change(ctx, t.Name, nil, operator, "remove-site", map[string]any{})
	for _, guest := range s.recorded(&t) {
		if err == nil {
			err = cmp.Or(s.listOffsite(ctx, &t, guest, nil), s.forget(ctx, &t, guest))
		}
	}
	if back, linked := s.opposite(&t); err == nil && linked && t.Retains() { // last, because the site's heartbeat would open it again
		return s.Remove(ctx, back, operator)
	}
	return err
}
