package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/renameio/v2"
)

// A renewal gives a member a new key and certificate with the same name and role. They are two files, so they are
// written in an order that leaves a matching pair for any concurrent reader and after a power loss:
//
//	next.key   the new key, durable
//	host.crt   replaced by the new certificate: from here on the pair is host.crt and next.key
//	host.key   replaced by next.key
const (
	nextKeyFile = "next.key"
	// replacesFile holds the serial number of the previous certificate if that remains valid, so that its connections
	// stay open. Otherwise the file does not exist.
	replacesFile = "replaces"
)

// Expiry is a certificate's serial number and validity period.
type Expiry struct {
	Serial    string    `json:"serial"` // hexadecimal
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
}

func expiry(c *x509.Certificate) Expiry {
	return Expiry{Serial: c.SerialNumber.Text(16), NotBefore: c.NotBefore.UTC(), NotAfter: c.NotAfter.UTC()}
}

// Due reports whether less than a third of the certificate's lifetime remains.
func (e Expiry) Due(now time.Time) bool {
	// NotBefore is the same for all certificates, so it overstates the lifetime.
	return e.NotAfter.Sub(now) < min(e.NotAfter.Sub(e.NotBefore), hostValidity)/3
}

// Due reports whether this machine's certificate should be renewed. It is false if the certificate expires with the
// CA's, because a new one would last no longer.
func (id *Identity) Due(now time.Time) bool {
	is := id.Expiry()
	return is.Due(now) && is.NotAfter.Before(id.CAExpiry().NotAfter)
}

// Expiry returns the validity of this machine's certificate, and CAExpiry that of the CA's.
func (id *Identity) Expiry() Expiry   { return expiry(id.certificate().Leaf) }
func (id *Identity) CAExpiry() Expiry { return expiry(id.ca) }

// Renewal is a renewal in progress: a new key that has no certificate yet.
type Renewal struct {
	key *ecdsa.PrivateKey
	// CSR is the certificate request in DER. Only its public key is used.
	CSR []byte
}

// NewRenewal generates a new key and a request for it.
func (id *Identity) NewRenewal() (*Renewal, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: id.Name()}}, key)
	if err != nil {
		return nil, fmt.Errorf("create the certificate request: %w", err)
	}
	return &Renewal{key: key, CSR: csr}, nil
}

// Renew signs a certificate for an authenticated member. It has p's name and role, whatever the request contains.
func (i *Issuer) Renew(p Peer, csr []byte) (der []byte, serial string, err error) {
	ca, err := i.authority()
	if err != nil {
		return nil, "", err
	}
	r, err := x509.ParseCertificateRequest(csr)
	if err != nil {
		return nil, "", fmt.Errorf("the certificate request of %s: %w", p.Name, err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, "", fmt.Errorf("the certificate request of %s: %w", p.Name, err)
	}
	if der, err = ca.signFor(r.PublicKey, p); err != nil {
		return nil, "", err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, "", fmt.Errorf("parse the certificate of %s: %w", p.Name, err)
	}
	return der, cert.SerialNumber.Text(16), nil
}

// Install durably replaces this machine's key and certificate, which new connections then use. If keepOld is true the
// old certificate stays valid until the member is removed, so that open connections survive. Otherwise the cluster
// revokes it.
func (id *Identity) Install(r *Renewal, der []byte, keepOld bool) error {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("the new certificate: %w", err)
	}
	p, err := id.Verify(cert)
	if err != nil {
		return fmt.Errorf("the new certificate: %w", err)
	}
	if p.Name != id.Name() || p.Role != id.Role() || !r.key.PublicKey.Equal(cert.PublicKey) {
		return errors.New("the new certificate is not for this machine")
	}
	in := func(name string) string { return filepath.Join(id.dir, name) }
	if keepOld {
		err = writeFile(in(replacesFile), []byte(id.Serial()+"\n"), 0o600)
	} else if err = os.Remove(in(replacesFile)); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("note which certificate is replaced: %w", err)
	}
	if err := replacePair(id.dir, r.key, der); err != nil {
		return err
	}
	id.loading.Lock()
	defer id.loading.Unlock()
	return id.reload()
}

// replacePair writes a new key and its certificate. The old key stays in place until loadPair completes the
// replacement.
func replacePair(dir string, key *ecdsa.PrivateKey, der []byte) error {
	in := func(name string) string { return filepath.Join(dir, name) }
	text, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("encode the new key: %w", err)
	}
	if err := writeLike(in(nextKeyFile), in(hostKeyFile), encodeKey(text)); err != nil {
		return err
	}
	return writeLike(in(hostCertFile), in(hostCertFile), encodeCert(der))
}

// ReissueExpired issues a new certificate to this machine after its own has expired. It needs no other member, but
// returns ErrNoIssuer if the CA key is not here.
func ReissueExpired(dir string) error {
	ca, err := LoadCA(dir)
	if err != nil {
		return err
	}
	c, err := LoadCluster(dir)
	if err != nil {
		return err
	}
	key, err := newKey()
	if err != nil {
		return err
	}
	der, err := ca.sign(key.Public(), c.Name, c.Role)
	if err != nil {
		return err
	}
	if err := replacePair(dir, key, der); err != nil {
		return err
	}
	_, err = loadPair(dir)
	return err
}

// loadPair reads host.crt and its key, and completes a renewal that has not yet renamed next.key.
func loadPair(dir string) (tls.Certificate, error) {
	crt, key, next := filepath.Join(dir, hostCertFile), filepath.Join(dir, hostKeyFile), filepath.Join(dir, nextKeyFile)
	cert, err := tls.LoadX509KeyPair(crt, key)
	if err == nil {
		return cert, nil
	}
	renewed, nerr := tls.LoadX509KeyPair(crt, next)
	if nerr != nil {
		return cert, err
	}
	// The rename fails for a process with read-only access, but the pair is still valid.
	if rerr := os.Rename(next, key); rerr == nil {
		if d, derr := os.Open(dir); derr == nil {
			_ = d.Sync()
			d.Close()
		}
	}
	return renewed, nil
}

// Replaces returns the serial number of the previous certificate if that remains valid, or "".
func (id *Identity) Replaces() (string, error) {
	b, err := os.ReadFile(filepath.Join(id.dir, replacesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}

// writeLike replaces a file, with the mode and the group of another one.
func writeLike(path, like string, b []byte) error {
	info, err := os.Stat(like)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	f, err := renameio.NewPendingFile(path, renameio.WithPermissions(0o600), renameio.IgnoreUmask())
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() { _ = f.Cleanup() }() // a no-op after the rename
	if err := copyGroup(f.File, info); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if _, err := f.Write(b); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := f.Chmod(info.Mode().Perm()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := f.CloseAtomicallyReplace(); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
