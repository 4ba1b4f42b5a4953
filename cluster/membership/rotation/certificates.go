// Package rotation renews a member's credentials: its certificate and the gossip key.
//
// Invariants: A certificate is handed out only after the cluster knows its serial number, so that it can be revoked. A
// member uses a new gossip key only when all others accept it, and drops the old key only when all others use the new
// one.
package rotation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/cached"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// renewInterval is how often the certificate's age is checked, and how soon a failed renewal is retried.
	renewInterval = time.Hour
	// revokedInterval is how often writing the list of revoked certificates is retried.
	revokedInterval = 5 * time.Second
	// refusalSummaryInterval is how often repeated refusals of joining machines are summarized in the event log.
	refusalSummaryInterval = 10 * time.Second
	// maxClockSkew is how far this machine's clock must be from all others to be considered wrong.
	maxClockSkew = time.Hour
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Dir       string // of the certificates
	Identity  *pki.Identity
	Issuer    *pki.Issuer
	Log       *zap.Logger
	Events    *audit.Log
	Operators *operations.Log
	Node      *consensus.Node
	Peers     *peers.Client
	Reports   *peers.Reports
	// MembershipChanged receives a value when the members or their certificates have changed.
	MembershipChanged <-chan struct{}
}

// Certificates maintains this machine's certificate, and signs those of other members if the CA's key is here.
type Certificates struct {
	Deps
	own      *cached.Value[peers.Certificate]
	renewing sync.Mutex // one renewal at a time
}

// NewCertificates returns a Certificates.
func NewCertificates(p Deps) *Certificates {
	c := &Certificates{Deps: p}
	c.own = cached.New(func() peers.Certificate {
		return peers.Certificate{Expiry: p.Identity.Expiry(), Issuer: p.Issuer.Ready() == nil, CA: p.Identity.CAExpiry(), Copy: p.Identity.CopyProof()}
	})
	return c
}

// Own describes this machine's certificate.
func (c *Certificates) Own() peers.Certificate {
	own, known := c.own.Get()
	if !known {
		return peers.Certificate{Expiry: c.Identity.Expiry(), CA: c.Identity.CAExpiry()}
	}
	return own
}

// CheckCopy returns an error if a copy of the CA's key can't be confirmed. path is the copy if it is on this machine,
// and otherwise empty.
func (c *Certificates) CheckCopy(p pki.CopyProof, path string) error {
	if err := c.Identity.CheckCopy(p); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if path != "" && c.Identity.IsKey(path) {
		return fmt.Errorf("%w: %s is the key itself, not a copy: store a copy outside this host, and specify that", errdefs.ErrRefused, path)
	}
	return nil
}

// ConfirmCopy records that an operator has a copy of the CA's key.
func (c *Certificates) ConfirmCopy(ctx context.Context, p pki.CopyProof, path, operator string) error {
	if err := c.CheckCopy(p, path); err != nil {
		return err
	}
	if err := c.Operators.Record(ctx, operator, "", "confirm a copy of the CA's key", map[string]any{"ca": c.Identity.CAFingerprint()}); err != nil {
		return err
	}
	return c.Identity.StoreCopyProof(p)
}

// renewRequest asks the machine with the CA's key for a certificate for a new key.
type renewRequest struct {
	CSR []byte `json:"csr"` // DER
}

type renewResponse struct {
	Certificate []byte `json:"certificate"` // DER
}

// AnswerRenew handles a member's renewal request. The certificate is issued for that member, whatever the request
// contains.
func (c *Certificates) AnswerRenew(ctx context.Context, who pki.Peer, body []byte) (any, error) {
	var q renewRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	der, err := c.issue(ctx, who, q.CSR)
	return renewResponse{Certificate: der}, err
}

func (c *Certificates) issue(ctx context.Context, who pki.Peer, csr []byte) ([]byte, error) {
	if err := c.Issuer.Ready(); err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	self := c.Identity.Name()
	if off := clockSkew(self, c.Reports.All(ctx, peers.ResponseTimeout)); off != 0 {
		return nil, fmt.Errorf("%w: the clock of the signing host %s differs by %v from all others: a certificate would expire at the wrong time; correct the clock first", errdefs.ErrRefused, self, off.Round(time.Second))
	}
	der, serial, err := c.Issuer.Renew(who, csr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	e := audit.Event{Kind: audit.Membership, Actor: "daemon", Detail: map[string]any{"member": who.Name, "role": string(who.Role), "state": "certificate renewed", "replaces": who.Serial, "serial": serial}}
	if err := c.Events.Append(ctx, e); err != nil {
		return nil, fmt.Errorf("not done, because the event log can't be written: %w", err)
	}
	// Commit the serial number before the certificate is handed out, so that it can be revoked like the others.
	v, err := c.Node.Issue(ctx, who.Name, serial)
	if err == nil && !v.Applied {
		err = fmt.Errorf("%w: %s", errdefs.ErrRefused, v.Reason)
	}
	return der, err
}

// clockSkew returns how far this machine's clock is from the nearest one that the others report. It returns 0 if that
// is near enough, or if none reports its clock.
func clockSkew(self string, hosts map[string]peers.HostInfo) time.Duration {
	least := time.Duration(0)
	for name, h := range hosts {
		switch off := h.ClockOffset.Abs(); {
		case name == self || h.Wall == 0:
		case off < maxClockSkew:
			return 0
		case least == 0 || off < least:
			least = off
		}
	}
	return least
}

// Renew gives this machine a new key and certificate, without a restart. With revokeOld the cluster revokes the old
// certificate, and the connections that used it are reestablished.
func (c *Certificates) Renew(ctx context.Context, revokeOld bool, operator string) error {
	if err := c.Operators.Record(ctx, operator, "", "renew the certificate", map[string]any{"serial": c.Identity.Serial(), "revoke_old": revokeOld}); err != nil {
		return err
	}
	return c.renew(ctx, revokeOld)
}

func (c *Certificates) renew(ctx context.Context, revokeOld bool) error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	r, err := c.Identity.NewRenewal()
	if err != nil {
		return err
	}
	der, err := c.askIssuers(ctx, r.CSR)
	if err != nil {
		return err
	}
	if err := c.Identity.Install(r, der, !revokeOld); err != nil {
		return fmt.Errorf("install the new certificate: %w", err)
	}
	c.Log.Info("certificate renewed", zap.String("serial", c.Identity.Serial()), zap.Time("not_after", c.Identity.Expiry().NotAfter))
	return c.Node.Renewed()
}

// askIssuers gets a certificate from a host that has the CA's key, which may be any of them.
func (c *Certificates) askIssuers(ctx context.Context, csr []byte) ([]byte, error) {
	self := c.Identity.Peer()
	if c.Issuer.Ready() == nil {
		return c.issue(ctx, self, csr)
	}
	var errs []error
	for _, m := range c.Node.Members() {
		if m.Name == self.Name || m.Role != pki.RoleHost {
			continue
		}
		var a renewResponse
		err := c.Peers.Command(ctx, m.Name, "renew", renewRequest{CSR: csr}, &a)
		if err == nil {
			return a.Certificate, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", m.Name, err))
	}
	return nil, fmt.Errorf("%w: no reachable host can sign a certificate; the one with ca.key must be running: %w", errdefs.ErrUnreachable, errors.Join(errs...))
}

// RenewLoop renews this machine's certificate long before it expires.
func (c *Certificates) RenewLoop(ctx context.Context) {
	for ; ctx.Err() == nil; throttle.Sleep(ctx, renewInterval) {
		if !c.Identity.Due(time.Now()) {
			continue
		}
		limit, cancel := context.WithTimeout(ctx, time.Minute)
		if err := c.renew(limit, false); err != nil {
			c.Log.Error("renew this machine's certificate", zap.Time("not_after", c.Identity.Expiry().NotAfter), zap.Error(err))
		}
		cancel()
	}
}

// SyncRevokedLoop keeps the list of revoked certificates in a file next to the certificates, for the processes without
// access to Raft. An outdated log has a shorter list than the file, so the file is not written until this member has
// caught up.
func (c *Certificates) SyncRevokedLoop(ctx context.Context) {
	t := time.NewTicker(revokedInterval)
	defer t.Stop()
	for {
		if c.Node.Current() {
			if err := pki.StoreRevoked(c.Dir, c.Node.Revoked()); err != nil {
				c.Log.Error("write the list of revoked certificates", zap.Error(err))
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-c.MembershipChanged:
		case <-t.C:
		}
	}
}

// SummarizeRefusals periodically has the issuer log a summary of the machines that it has refused, so that one that
// keeps retrying does not fill the event log.
func (c *Certificates) SummarizeRefusals(ctx context.Context) {
	for throttle.Sleep(ctx, refusalSummaryInterval) {
		c.Issuer.FlushRefused(false)
	}
}
