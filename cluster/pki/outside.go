package pki

import (
	"crypto/tls"
	"crypto/x509"
)

// ExternalConfig returns the TLS configuration for servers outside the cluster: mail, directories, single sign-on. It
// allows TLS 1.2 because many of them, such as Windows Server 2019, lack TLS 1.3. If roots is nil the system's roots
// are used. host is the name that the certificate must have; if empty, the dialed name.
func ExternalConfig(roots *x509.CertPool, host string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, ServerName: host}
}
