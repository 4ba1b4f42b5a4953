package console

import (
	"context"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// Certificates lists the validity of the cluster's certificates: GET /api/v1/certificates.
type Certificates struct {
	CA CertificateTimes `json:"ca"`
	// Members are those that responded, sorted by name.
	Members []MemberCertificate `json:"members"`
}

// CertificateTimes is a certificate's validity period.
type CertificateTimes struct {
	Serial    string    `json:"serial"` // hexadecimal
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
}

// MemberCertificate is a member's certificate.
type MemberCertificate struct {
	Name string `json:"name"`
	CertificateTimes
	Issuer bool `json:"issuer"` // it has the CA's key
}

// RenewRequest gives the receiving member a new key and certificate: POST /api/v1/certificates/renew.
type RenewRequest struct {
	// RevokeOld revokes the old certificate. Use it if the key may be compromised.
	RevokeOld bool   `json:"revoke_old,omitempty"`
	Operator  string `json:"operator,omitempty"`
	DryRun    bool   `json:"dry_run,omitempty"`
}

// ConfirmCopyRequest proves that the sender has a copy of the CA's key: POST /api/v1/certificates/copy. pki.ProveCopy
// creates the proof.
type ConfirmCopyRequest struct {
	Proof pki.CopyProof `json:"proof"`
	// Path is the location of the copy, so that a daemon on the same machine can reject the original key file.
	Path     string `json:"path,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// CopyConfirmation is the response to a ConfirmCopyRequest.
type CopyConfirmation struct {
	CAFingerprint string    `json:"ca_fingerprint"` // SHA-256 of the CA's certificate, hexadecimal
	Confirmed     time.Time `json:"confirmed"`
}

// Certificates returns the validity of the cluster's certificates.
func (c *Client) Certificates(ctx context.Context) (*Certificates, error) {
	return call[Certificates](ctx, c, http.MethodGet, "/certificates", nil)
}

// ConfirmCopy records that a copy of the CA's key exists.
func (c *Client) ConfirmCopy(ctx context.Context, r ConfirmCopyRequest) (*CopyConfirmation, error) {
	return call[CopyConfirmation](ctx, c, http.MethodPost, "/certificates/copy", r)
}

// RenewCertificate gives the connected member a new key and certificate.
func (c *Client) RenewCertificate(ctx context.Context, r RenewRequest) (*MemberCertificate, error) {
	return call[MemberCertificate](ctx, c, http.MethodPost, "/certificates/renew", r)
}
