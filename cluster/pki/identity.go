package pki

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/internal/cached"
)

// ALPN protocol names for the cluster port, checkpoint streams and link measurements.
const (
	ALPNRaft   = "pollux-raft/1"
	ALPNRPC    = "pollux-rpc/1"
	ALPNJoin   = "pollux-join/1"
	ALPNStream = "pollux-stream/1"
	ALPNGauge  = "pollux-gauge/1"
)

var (
	// ErrPeer means that a peer failed authentication.
	ErrPeer = errors.New("peer")
	// ErrExpired means that this machine's own certificate has expired, so no member accepts its connections.
	ErrExpired = errors.New("this machine's certificate has expired")
)

// Identity holds this machine's certificate and the CA against which it verifies peers. It is safe for concurrent use,
// and reloads the certificate when it is replaced on disk.
type Identity struct {
	dir   string
	ca    *x509.Certificate
	roots *x509.CertPool
	// copyProof caches the result of CopyProof.
	copyProof atomic.Pointer[CopyProof]

	current atomic.Pointer[tls.Certificate]
	site    atomic.Pointer[Site] // API certificate for browsers; nil to use current
	loading sync.Mutex           // held while reading files, so that a hung disk blocks only loaders
	file    fs.FileInfo          // host.crt when it was loaded

	reloader *cached.Value[struct{}]        // checks whether host.crt was replaced
	revoked  *cached.Value[map[string]bool] // revoked serial numbers
}

// Load reads ca.crt, host.crt and host.key.
func Load(dir string) (*Identity, error) {
	ca, err := readCert(filepath.Join(dir, caCertFile))
	if err != nil {
		return nil, fmt.Errorf("load the cluster's CA: %w", err)
	}
	id := &Identity{dir: dir, ca: ca, roots: x509.NewCertPool()}
	id.roots.AddCert(ca)
	id.reloader, id.revoked = cached.New(id.reloadIfChanged), cached.New(readRevoked(dir))
	if err := id.reload(); err != nil {
		return nil, err
	}
	return id, nil
}

// reload loads host.crt and host.key. The caller holds loading, or has not shared id yet.
func (id *Identity) reload() error {
	path := filepath.Join(id.dir, hostCertFile)
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("load this machine's certificate: %w", err)
	}
	cert, err := loadPair(id.dir)
	if err != nil {
		return fmt.Errorf("load this machine's certificate: %w", err)
	}
	if _, err := id.Verify(cert.Leaf); err != nil {
		var invalid x509.CertificateInvalidError
		if now := time.Now(); errors.As(err, &invalid) && invalid.Reason == x509.Expired && now.After(cert.Leaf.NotAfter) && now.Before(id.ca.NotAfter) {
			return fmt.Errorf("%w: %s was valid until %s, and the local time is %s", ErrExpired, path, cert.Leaf.NotAfter.Format(time.DateOnly), now.UTC().Format(time.DateOnly))
		}
		return fmt.Errorf("this machine's own certificate (%s): %w", path, err)
	}
	// Include the CA certificate so that a joiner can pin it.
	cert.Certificate = append(cert.Certificate, id.ca.Raw)
	id.file = info
	id.current.Store(&cert)
	return nil
}

// fileChanged reports whether a file was replaced or modified. This package writes by replacing, so the inode differs
// even if timestamps are too coarse to show the change.
func fileChanged(now, then fs.FileInfo) bool {
	return !os.SameFile(now, then) || !now.ModTime().Equal(then.ModTime()) || now.Size() != then.Size()
}

// reloadIfChanged reloads the certificate if it was replaced on disk.
func (id *Identity) reloadIfChanged() (nothing struct{}) {
	id.loading.Lock()
	defer id.loading.Unlock()
	if info, err := os.Stat(filepath.Join(id.dir, hostCertFile)); err == nil && fileChanged(info, id.file) {
		// The key and certificate are separate files. If they do not match yet, the old pair stays in use.
		_ = id.reload()
	}
	return nothing
}

func (id *Identity) certificate() *tls.Certificate {
	id.reloader.Get()
	return id.current.Load()
}

// Name returns the name in this machine's certificate.
func (id *Identity) Name() string { return id.certificate().Leaf.Subject.CommonName }

// Role returns the role in this machine's certificate.
func (id *Identity) Role() Role { return Role(id.certificate().Leaf.Subject.OrganizationalUnit[0]) }

// Serial returns the serial number of this machine's certificate in hexadecimal.
func (id *Identity) Serial() string { return id.certificate().Leaf.SerialNumber.Text(16) }

// CAFingerprint returns the SHA-256 of the CA certificate in hexadecimal.
func (id *Identity) CAFingerprint() string { return Fingerprint(id.ca) }

// Peer is the identity in a verified certificate.
type Peer struct {
	Name   string
	Role   Role
	Serial string // hexadecimal
	Renews string // the JoinSerial of a renewed certificate; otherwise empty
}

// JoinSerial returns the serial number of the certificate with which the machine joined. Renewals carry it in the
// subject, which distinguishes a renewed certificate from that of a new machine with the same name.
func (p Peer) JoinSerial() string { return cmp.Or(p.Renews, p.Serial) }

// Peer returns this machine's identity as its peers see it.
func (id *Identity) Peer() Peer {
	p, _ := subject(id.certificate().Leaf) // it was checked when it was loaded
	return p
}

// Verify checks that a certificate was issued by this CA, is within its validity period, and has one name and one role.
func (id *Identity) Verify(cert *x509.Certificate) (Peer, error) {
	if cert == nil {
		return Peer{}, fmt.Errorf("%w: it presented no certificate", ErrPeer)
	}
	if _, err := cert.Verify(x509.VerifyOptions{Roots: id.roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		return Peer{}, fmt.Errorf("%w: %w", ErrPeer, err)
	}
	return subject(cert)
}

func subject(cert *x509.Certificate) (Peer, error) {
	s := cert.Subject
	if cert.IsCA || len(cert.DNSNames) != 1 || cert.DNSNames[0] != s.CommonName || len(s.OrganizationalUnit) != 1 || !Role(s.OrganizationalUnit[0]).Valid() {
		return Peer{}, fmt.Errorf("%w: the certificate of %q is not a cluster member's", ErrPeer, s.CommonName)
	}
	return Peer{Name: s.CommonName, Role: Role(s.OrganizationalUnit[0]), Serial: cert.SerialNumber.Text(16), Renews: s.SerialNumber}, nil
}

// ServerConfig returns a TLS configuration that accepts members of the cluster. After the handshake, PeerOf identifies
// the client. The negotiated protocol must be one of alpn, so a client that offers none is rejected.
func (id *Identity) ServerConfig(alpn ...string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return id.certificate(), nil },
		ClientAuth:             tls.RequireAndVerifyClientCert,
		ClientCAs:              id.roots,
		NextProtos:             alpn,
		SessionTicketsDisabled: true, // a resumed session would skip certificate verification
		VerifyConnection:       id.verifyMember(alpn),
	}
}

// ClientConfig returns a TLS configuration that accepts only the named member, or any member if peerName is "".
func (id *Identity) ClientConfig(peerName, alpn string) *tls.Config {
	c := &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return id.certificate(), nil },
		RootCAs:              id.roots,
		ServerName:           peerName,
		NextProtos:           []string{alpn},
		VerifyConnection:     id.verifyMember([]string{alpn}),
	}
	if peerName == "" {
		// Skip only the name check. The chain is verified below.
		c.InsecureSkipVerify = true
		c.VerifyConnection = func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return fmt.Errorf("%w: it presented no certificate", ErrPeer)
			}
			if _, err := id.Verify(s.PeerCertificates[0]); err != nil {
				return err
			}
			return id.verifyMember([]string{alpn})(s)
		}
	}
	return c
}

// verifyMember returns a check that runs on every handshake, so that revocations take effect immediately.
func (id *Identity) verifyMember(alpn []string) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		for _, protocol := range alpn {
			if s.NegotiatedProtocol == protocol {
				p, err := PeerOf(s)
				if err != nil {
					return err
				}
				return id.Current(p)
			}
		}
		return fmt.Errorf("%w: it supports none of the protocols %v", ErrPeer, alpn)
	}
}

// PeerOf returns the peer of a connection that ServerConfig or ClientConfig has verified.
func PeerOf(s tls.ConnectionState) (Peer, error) {
	if len(s.PeerCertificates) == 0 {
		return Peer{}, fmt.Errorf("%w: it presented no certificate", ErrPeer)
	}
	return subject(s.PeerCertificates[0])
}

// Signed is a message with its author's signature, so that it can be relayed by other members.
type Signed struct {
	Body        []byte `json:"body"`
	Certificate []byte `json:"certificate"` // DER
	Signature   []byte `json:"signature"`   // ECDSA over SHA-256 of purpose, a zero byte, body; ASN.1
}

func digest(purpose string, body []byte) []byte {
	h := sha256.New()
	h.Write([]byte(purpose))
	h.Write([]byte{0})
	h.Write(body)
	return h.Sum(nil)
}

// Sign signs a body for one purpose.
func (id *Identity) Sign(purpose string, body []byte) (Signed, error) {
	cert := id.certificate()
	key, ok := cert.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return Signed{}, fmt.Errorf("sign: this machine's key is of another kind (%T)", cert.PrivateKey)
	}
	sig, err := ecdsa.SignASN1(rand.Reader, key, digest(purpose, body))
	if err != nil {
		return Signed{}, fmt.Errorf("sign: %w", err)
	}
	return Signed{Body: body, Certificate: cert.Leaf.Raw, Signature: sig}, nil
}

// Open verifies a signed message and returns its author.
func (id *Identity) Open(purpose string, s Signed) (Peer, error) {
	cert, err := x509.ParseCertificate(s.Certificate)
	if err != nil {
		return Peer{}, fmt.Errorf("%w: the signer's certificate: %w", ErrPeer, err)
	}
	p, err := id.Verify(cert)
	if err != nil {
		return Peer{}, err
	}
	key, ok := cert.PublicKey.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(key, digest(purpose, s.Body), s.Signature) {
		return Peer{}, fmt.Errorf("%w: the signature of %s is wrong", ErrPeer, p.Name)
	}
	return p, id.Current(p)
}
