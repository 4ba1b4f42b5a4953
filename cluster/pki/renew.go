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

// A renewal gives a member a new key and a certificate for it, under the same name and role. A key and a
// certificate are two files, and whoever reads them, or loses power, between the two must find a pair:
//
//	next.key   the new key, durable
//	host.crt   replaced by the new certificate: from here on the pair is host.crt and next.key
//	host.key   replaced by next.key
const (
	nextKeyFile = "next.key"
	// replacesFile holds the serial number of the certificate that the present one has replaced and that is still
	// good, so that connections go on. Missing: there is none.
	replacesFile = "replaces"
)

// Expiry is from when to when a certificate is good, and whose it is.
type Expiry struct {
	Serial    string    `json:"serial"` // hexadecimal
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
}

func expiry(c *x509.Certificate) Expiry {
	return Expiry{Serial: c.SerialNumber.Text(16), NotBefore: c.NotBefore.UTC(), NotAfter: c.NotAfter.UTC()}
}

// Due says that less than a third of a certificate's time is left.
func (e Expiry) Due(now time.Time) bool {
	// All certificates begin at the same moment, however late they are made.
	return e.NotAfter.Sub(now) < min(e.NotAfter.Sub(e.NotBefore), hostValidity)/3
}

// Due says that this machine's certificate should be renewed. One that ends with the CA's would not be good for longer.
func (id *Identity) Due(now time.Time) bool {
	is := id.Expiry()
	return is.Due(now) && is.NotAfter.Before(id.CAExpiry().NotAfter)
}

// Expiry is this machine's certificate's, CAExpiry the CA's.
func (id *Identity) Expiry() Expiry   { return expiry(id.certificate().Leaf) }
func (id *Identity) CAExpiry() Expiry { return expiry(id.ca) }

// Renewal is one under way: a new key that has no certificate yet.
type Renewal struct {
	key *ecdsa.PrivateKey
	// CSR asks for a certificate, DER. Only its key counts.
	CSR []byte
}

// NewRenewal makes a new key.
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

// Renew signs a certificate for a member who has shown that he is one: for his name and role, whatever he asks for.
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

// Install replaces this machine's key and certificate, durably. New connections use them from then on. With keepOld
// the old certificate stays good until the member is removed, so that connections go on; without it the cluster is
// told to refuse it.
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

// replacePair writes a new key and its certificate. The old key stays until there is a certificate for the new one, and loadPair ends it.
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

// Revive gives a machine another certificate whose own has ended. That is for the one that has the CA's key, which needs nobody else for it;
// ErrNoIssuer: the key is elsewhere.
func Revive(dir string) error {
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

// loadPair reads host.crt with the key that belongs to it, and ends a renewal that was cut off between the two.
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
	// Who may only read the directory leaves it as it is; the pair is good all the same.
	if rerr := os.Rename(next, key); rerr == nil {
		if d, derr := os.Open(dir); derr == nil {
			_ = d.Sync()
			d.Close()
		}
	}
	return renewed, nil
}

// Replaces is the serial number of the certificate that this machine's has replaced and that is still good; empty:
// there is none.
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
	defer func() { _ = f.Cleanup() }() // nothing, once the file is in its place
	if err := takeGroup(f.File, info); err != nil {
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
