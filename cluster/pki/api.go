package pki

import (
	"crypto/tls"
	"fmt"
	"strings"
)

// alpnAPI restricts the API to HTTP/1.1. The API would gain little from HTTP/2, whose streams and frames give an
// unauthenticated client a large attack surface.
const alpnAPI = "http/1.1"

// APIConfig returns the TLS configuration of the API's TCP port. Clients authenticate with a token in HTTP, not with a
// certificate.
func (id *Identity) APIConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return id.certificateFor(hello.ServerName), nil
		},
		NextProtos:             []string{alpnAPI},
		SessionTicketsDisabled: true,
	}
}

// SetSite makes the API present the site's own certificate to browsers.
func (id *Identity) SetSite(s *Site) { id.site.Store(s) }

// certificateFor selects a certificate by SNI name. The member's own name, which has no dot, gets the member
// certificate: clients of all versions request it and trust the cluster's CA. Any other name gets the site certificate,
// if there is one.
func (id *Identity) certificateFor(server string) *tls.Certificate {
	if s := id.site.Load(); s != nil && !strings.EqualFold(server, id.Name()) {
		if c := s.certificate(); c != nil {
			return c
		}
	}
	return id.certificate()
}

// APIClientConfig returns a TLS configuration that accepts only the named member of the cluster whose CA has the given
// fingerprint, so that a token is sent only to its intended recipient.
func APIClientConfig(caFingerprint, name string) *tls.Config {
	cluster := verifyPinned(caFingerprint)
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         name,
		NextProtos:         []string{alpnAPI},
		InsecureSkipVerify: true, // VerifyConnection pins the CA and checks the name
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := cluster(s); err != nil {
				return err
			}
			p, err := PeerOf(s)
			if err == nil && p.Name != name {
				err = fmt.Errorf("%w: it is %s, not %s", ErrPeer, p.Name, name)
			}
			return err
		},
	}
}
